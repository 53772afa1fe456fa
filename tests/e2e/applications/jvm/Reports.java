import java.net.Socket;

/** Counts its start over a connection to statsd, and fails if that is refused. */
public class Reports {
    public static void main(String[] arguments) throws Exception {
        try (Socket statsd = new Socket("localhost", 8125)) {
            statsd.getOutputStream().write("starts:1|c\n".getBytes());
            Thread.currentThread().join();
        }
    }
}
