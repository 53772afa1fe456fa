import java.net.InetAddress;
import java.net.ServerSocket;

/** Accepts connections on the port in its first argument, and closes them. */
public class Service {
    public static void main(String[] arguments) throws Exception {
        int port = Integer.parseInt(arguments[0]);
        try (ServerSocket server = new ServerSocket(port, 50, InetAddress.getByName("127.0.0.1"))) {
            acceptClients(server);
        }
    }

    static void acceptClients(ServerSocket server) throws Exception {
        while (true) {
            server.accept().close();
        }
    }
}
