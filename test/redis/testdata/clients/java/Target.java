import java.time.Duration;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** A lock, and the node through which to use it. Connections have the libraries' default settings. */
record Target(String host, int port, String key, Duration ttl) {
    /** Returns the part of the key before the last colon, which Spring and ShedLock add themselves. */
    String prefix() {
        return key.substring(0, key.lastIndexOf(':'));
    }

    /** Returns the part of the key after the last colon. */
    String name() {
        return key.substring(key.lastIndexOf(':') + 1);
    }

    LettuceConnectionFactory lettuce() {
        var factory = new LettuceConnectionFactory(host, port);
        factory.afterPropertiesSet();
        return factory;
    }

    JedisConnectionFactory jedis() {
        var factory = new JedisConnectionFactory(new RedisStandaloneConfiguration(host, port));
        factory.afterPropertiesSet();
        return factory;
    }

    /** Returns the fencing token of whoever holds the lock, or null. Spring and ShedLock do not expose their values. */
    String currentToken(RedisConnectionFactory factory) {
        try (var connection = factory.getConnection()) {
            byte[] value = connection.stringCommands().get(key.getBytes());
            if (value == null) {
                return null;
            }
            return connection.execute("COORD.TOKEN", key.getBytes(), value) instanceof byte[] token ? new String(token) : null;
        }
    }
}
