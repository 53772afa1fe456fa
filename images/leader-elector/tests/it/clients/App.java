import java.io.FileWriter;
import java.io.IOException;
import java.io.UncheckedIOException;

/** Issues invoices while it leads. */
public class App {
    private static final long PID = ProcessHandle.current().pid();
    private static volatile long token;

    public static void main(String[] arguments) {
        var candidate = new Candidate(App::startedLeading, App::stoppedLeading);
        Runtime.getRuntime().addShutdownHook(new Thread(candidate::close));
        record("running");
    }

    private static void startedLeading(long newToken) {
        token = newToken;
        record("started");
        new Thread(() -> work(newToken)).start();
    }

    private static void stoppedLeading() {
        record("stopped");
        token = 0;
    }

    private static void work(long ownToken) {
        try {
            while (token == ownToken) {
                new ProcessBuilder("sh", "write.sh", "" + PID, "" + ownToken).inheritIO().start().waitFor();
            }
        } catch (IOException | InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    private static void record(String event) {
        try (var file = new FileWriter("events", true)) {
            file.write(event + " " + PID + " " + token + "\n");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
