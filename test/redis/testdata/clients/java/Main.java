import java.time.Duration;
import java.util.List;
import java.util.Objects;
import org.springframework.core.NestedExceptionUtils;

/**
 * Runs a {@link Locker}. The first argument is a library and its options, separated by spaces.
 * clients_programs_test.go describes the other arguments, the input and the output.
 */
final class Main {
    static void main(String[] args) throws InterruptedException {
        List<String> words = List.of(args[0].split(" "));
        List<String> options = words.subList(1, words.size());
        var target = new Target(args[1], Integer.parseInt(args[2]), args[3], Duration.ofMillis(Long.parseLong(args[4])));
        Locker locker = switch (words.getFirst()) {
            case "Jedis" -> new JedisLocker(target);
            case "Spring" -> new SpringLocker(target, options);
            case "ShedLock" -> new ShedLockLocker(target, options);
            default -> throw new IllegalArgumentException("unknown library " + words.getFirst());
        };

        for (String step; (step = IO.readln()) != null; ) {
            IO.println(answer(locker, step));
        }
        System.exit(0); // The libraries' threads would keep the JVM running.
    }

    private static String answer(Locker locker, String step) throws InterruptedException {
        try {
            return switch (step) {
                case "take" -> locker.take() ? "yes" : "no";
                case "token" -> Objects.requireNonNullElse(locker.token(), "no");
                case "extend" -> locker.extend() ? "yes" : "no";
                case "release" -> locker.release() ? "yes" : "no";
                default -> throw new IllegalArgumentException("unknown step " + step);
            };
        } catch (RuntimeException e) {
            return "error: " + NestedExceptionUtils.getMostSpecificCause(e).toString().replace('\n', ' ');
        }
    }
}
