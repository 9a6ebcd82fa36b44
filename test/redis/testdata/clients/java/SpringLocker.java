import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/** Uses Spring Integration's RedisLockRegistry. The options are Jedis, PUB_SUB_LOCK and renewal. */
final class SpringLocker implements Locker {
    private static final long WAIT_MILLIS = 150; // long enough for the registry to poll again

    private final Target target;
    private final List<String> options;
    private final RedisConnectionFactory factory;
    private RedisLockRegistry registry;

    SpringLocker(Target target, List<String> options) {
        this.target = target;
        this.options = options;
        factory = options.contains("Jedis") ? target.jedis() : target.lettuce();
        resetRegistry();
    }

    private void resetRegistry() {
        registry = new RedisLockRegistry(factory, target.prefix(), target.ttl().toMillis());
        if (options.contains("PUB_SUB_LOCK")) {
            registry.setRedisLockType(RedisLockRegistry.RedisLockType.PUB_SUB_LOCK);
        }
        if (options.contains("renewal")) {
            var scheduler = new ThreadPoolTaskScheduler();
            scheduler.initialize();
            registry.setRenewalTaskScheduler(scheduler);
        }
    }

    @Override
    public boolean take() throws InterruptedException {
        return registry.obtain(target.name()).tryLock(WAIT_MILLIS, TimeUnit.MILLISECONDS);
    }

    @Override
    public String token() {
        return target.currentToken(factory);
    }

    @Override
    public boolean extend() {
        try {
            registry.renewLock(target.name());
            return true;
        } catch (IllegalStateException lost) {
            return false;
        }
    }

    @Override
    public boolean release() {
        try {
            registry.obtain(target.name()).unlock();
            return true;
        } catch (ConcurrentModificationException lost) {
            return false;
        } catch (RuntimeException e) {
            // A registry always sends the same value, so its next take could resume this hold.
            // The tests expect a new fencing token from every take.
            resetRegistry();
            throw e;
        }
    }
}
