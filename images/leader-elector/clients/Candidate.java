// Acquires, renews and resigns a lease of leader-elector. Copy this file into your application.
import java.io.IOException;
import java.net.URI;
import java.net.http.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.function.LongConsumer;

public final class Candidate implements AutoCloseable {
    private static final String ADDRESS = System.getenv().getOrDefault("ELECTOR_ADDRESS", "127.0.0.1:4040");
    private static final String TOKEN_FILE = System.getenv("ELECTOR_TOKEN_FILE");
    private static final String TOKEN = System.getenv().getOrDefault("ELECTOR_TOKEN", "none");

    private record Response(int status, String body) {
        String field(String name) {
            return body.replaceFirst("(?s).*\"" + name + "\":([^,}]+).*", "$1");
        }

        long number(String name) {
            return Long.parseLong(field(name));
        }
    }

    private final HttpClient client = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private final Thread thread = new Thread(this::campaign);
    private final LongConsumer startedLeading;
    private final Runnable stoppedLeading;
    private volatile boolean closed;

    public Candidate(LongConsumer startedLeading, Runnable stoppedLeading) {
        this.startedLeading = startedLeading;
        this.stoppedLeading = stoppedLeading;
        thread.start();
    }

    public void close() {
        closed = true;
        thread.interrupt();
        try {
            thread.join();
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }

    private void campaign() {
        try {
            while (!closed) {
                var response = post("/becomeLeader", "{\"wait_ms\": 30000}", 35_000);
                if (response.status == 200) {
                    lead(response);
                } else if (response.status != 409) {
                    System.err.println("failed to acquire the lease; retrying: " + response.body);
                    Thread.sleep(1000);
                }
            }
        } catch (InterruptedException error) {
            // close() was called.
        }
    }

    private void lead(Response grant) throws InterruptedException {
        var lease = "{\"session\":%s,\"token\":%s}".formatted(grant.field("session"), grant.field("token"));
        boolean leading = false;
        long deadline = now() + 5000; // Time limit of the first renewal.
        try {
            for (long sent = now(); !closed && sent < deadline; sent = now()) {
                var response = post("/renewLeadership", lease, deadline - sent);
                if (response.status == 409) break;
                long pause = 200;
                if (response.status == 200) {
                    deadline = sent + response.number("valid_for_ms");
                    pause = response.number("renew_after_ms");
                    if (!leading && now() < deadline) {
                        leading = true;
                        startedLeading.accept(response.number("token"));
                    }
                }
                Thread.sleep(Math.max(0, Math.min(sent + pause, deadline) - now()));
            }
        } finally {
            Thread.interrupted(); // A pending interrupt would cancel the next two steps.
            if (leading) stoppedLeading.run();
            post("/resign", lease, 5000);
        }
    }

    private Response post(String path, String body, long timeoutMs) throws InterruptedException {
        try {
            var bearer = TOKEN_FILE == null ? TOKEN : Files.readString(Path.of(TOKEN_FILE));
            var request = HttpRequest.newBuilder(URI.create("http://" + ADDRESS + path))
                    .header("Authorization", "Bearer " + bearer.strip())
                    .timeout(Duration.ofMillis(timeoutMs))
                    .POST(HttpRequest.BodyPublishers.ofString(body));
            var response = client.send(request.build(), HttpResponse.BodyHandlers.ofString());
            return new Response(response.statusCode(), response.body());
        } catch (IOException | IllegalArgumentException error) {
            return new Response(0, error.toString());
        }
    }

    private static long now() {
        return System.nanoTime() / 1_000_000;
    }
}
