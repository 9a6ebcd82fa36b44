package session

// CacheSize is the distance of two sessions that share a slot of the cache.
const CacheSize = cacheSize
