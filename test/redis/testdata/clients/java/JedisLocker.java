import java.util.UUID;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.params.SetParams;
import redis.clients.jedis.util.CompareCondition;

/** Sends plain commands through Jedis's pooled client. */
final class JedisLocker implements Locker {
    private final Target target;
    private final RedisClient redis;
    private String value;

    JedisLocker(Target target) {
        this.target = target;
        redis = RedisClient.create(target.host(), target.port());
    }

    @Override
    public boolean take() {
        value = UUID.randomUUID().toString();
        return set(new SetParams().nx());
    }

    @Override
    public String token() {
        var command = new CommandArguments("COORD.TOKEN"::getBytes).key(target.key()).add(value);
        return redis.executeCommand(command) instanceof byte[] token ? new String(token) : null;
    }

    @Override
    public boolean extend() {
        return set(new SetParams().condition(CompareCondition.valueEq(value)));
    }

    @Override
    public boolean release() {
        return redis.delex(target.key(), CompareCondition.valueEq(value)) == 1;
    }

    private boolean set(SetParams condition) {
        return redis.set(target.key(), value, condition.px(target.ttl().toMillis())) != null;
    }
}
