import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.Phaser;

/**
 * Sample application of the recipe container-init: a bank whose transfers can deadlock. The bank
 * knows nothing of container-init. The JDK runs it from its source: {@code java Bank.java}.
 *
 * <pre>
 * POST /deadlock   starts two transfers that wait for each other for ever
 * GET  /health     200 while the bank runs
 * </pre>
 */
public class Bank {
    private static final int PORT = 8000;

    public static void main(String[] arguments) throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress(PORT), 0);
        server.createContext("/health", exchange -> respond(exchange, 200, "ok"));
        server.createContext("/deadlock", Bank::deadlock);
        server.start();
    }

    private static void deadlock(HttpExchange exchange) throws IOException {
        if (!exchange.getRequestMethod().equals("POST")) {
            respond(exchange, 405, "use POST");
            return;
        }
        Object checking = new Object();
        Object savings = new Object();
        Phaser bothLocked = new Phaser(2);
        new Thread(() -> transfer(checking, savings, bothLocked), "transfer-to-savings").start();
        new Thread(() -> transfer(savings, checking, bothLocked), "transfer-to-checking").start();
        respond(exchange, 200, "two transfers have started");
    }

    /** Locks two accounts. The mistake is that the order of the locks depends on the direction. */
    private static void transfer(Object from, Object to, Phaser bothLocked) {
        synchronized (from) {
            bothLocked.arriveAndAwaitAdvance();
            synchronized (to) {
                System.out.println("a transfer has finished");
            }
        }
    }

    private static void respond(HttpExchange exchange, int status, String text) throws IOException {
        byte[] body = (text + "\n").getBytes(StandardCharsets.UTF_8);
        exchange.sendResponseHeaders(status, body.length);
        exchange.getResponseBody().write(body);
        exchange.close();
    }
}
