import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Executors;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.redis.spring.ReactiveRedisLockProvider;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import net.javacrumbs.shedlock.support.KeepAliveLockProvider;
import org.springframework.data.redis.connection.ReactiveRedisConnectionFactory;
import org.springframework.data.redis.connection.RedisConnectionFactory;

/**
 * Uses ShedLock's providers for Spring Data Redis, with their default key prefix. The options are
 * Jedis, reactive, safeUpdate, renewal and lockAtLeastFor, which is half of the TTL.
 */
final class ShedLockLocker implements Locker {
    private final Target target;
    private final Duration atLeast;
    private final RedisConnectionFactory factory;
    private final LockProvider provider;
    private SimpleLock lock;

    ShedLockLocker(Target target, List<String> options) {
        this.target = target;
        atLeast = options.contains("lockAtLeastFor") ? target.ttl().dividedBy(2) : Duration.ZERO;
        factory = options.contains("Jedis") ? target.jedis() : target.lettuce();
        var blocking = new RedisLockProvider.Builder(factory).safeUpdate(options.contains("safeUpdate")).build();
        if (options.contains("reactive")) {
            provider = new ReactiveRedisLockProvider((ReactiveRedisConnectionFactory) factory);
        } else if (options.contains("renewal")) {
            provider = new KeepAliveLockProvider(blocking, Executors.newSingleThreadScheduledExecutor());
        } else {
            provider = blocking;
        }
    }

    @Override
    public boolean take() {
        return keep(provider.lock(new LockConfiguration(Instant.now(), target.name(), target.ttl(), atLeast)));
    }

    @Override
    public String token() {
        return target.currentToken(factory);
    }

    @Override
    public boolean extend() {
        return keep(lock.extend(target.ttl(), atLeast));
    }

    @Override
    public boolean release() {
        lock.unlock();
        return true; // ShedLock does not report whether it still held the lock.
    }

    private boolean keep(Optional<SimpleLock> result) {
        lock = result.orElse(lock);
        return result.isPresent();
    }
}
