import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.UUID;

/** Runs the Java applications. programs.py describes the arguments and the output. */
final class Main {
    private static final int KEYS = 12;
    private static final int PAUSE_MILLIS = 100;

    private final String name;
    private Application application;

    private Main(String name, String mode, List<String> addresses) {
        this.name = name;
        untilAnswered("connected", "connect", key -> application = connect(mode, addresses));
    }

    public static void main(String[] arguments) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var running = new ArrayList<Main>();
        for (String name : arguments[2].split(",")) {
            var main = new Main(name, arguments[0], List.of(arguments[1].split(",")));
            new Thread(main::load).start();
            running.add(main);
        }
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            String except = input.nextLine();
            running.forEach(main -> main.check(except));
        }
        Runtime.getRuntime().halt(0);
    }

    private Application connect(String mode, List<String> addresses) {
        return switch (name) {
            case "spring" -> new SpringApp(mode, addresses);
            case "jedis" -> new JedisApp(mode, addresses);
            case "redisson" -> new RedissonApp(mode, addresses);
            case "lock" -> new LockApp(mode, addresses);
            default -> throw new IllegalArgumentException(name);
        };
    }

    private void load() {
        for (int n = 0; ; n++) {
            attempt("ok", application::request, name + ":" + n % KEYS);
        }
    }

    private void check(String except) {
        application.checks().forEach((title, check) -> {
            if (!title.equals(except)) {
                untilAnswered("passed", title, check);
            }
        });
        report(name, "checked", "");
    }

    private void untilAnswered(String success, String title, Application.Check step) {
        for (boolean answered = false; !answered; ) {
            answered = attempt(success, step, title + ":" + UUID.randomUUID());
        }
    }

    /** Returns whether there was an answer, right or wrong. */
    private boolean attempt(String success, Application.Check step, String key) {
        try {
            Thread.sleep(PAUSE_MILLIS);
            step.run(key);
            report(name, success, key);
        } catch (AssertionError wrong) {
            report(name, "wrong", key + ": " + wrong.getMessage());
        } catch (Exception error) {
            report(name, "error", key + ": " + error + ", caused by " + error.getCause());
            return false;
        }
        return true;
    }

    static void report(String name, String event, String text) {
        System.out.println(name + " " + event + " " + text.replace('\n', ' '));
    }
}
