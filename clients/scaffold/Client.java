import java.net.HttpURLConnection;
import java.net.URL;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.*;

final class Client implements Schism.Client {
    private final Map<String, String> nodes;

    Client(Map<String, String> nodes) { this.nodes = nodes; }

    private Map<?, ?> ask(Schism.Op op, String path, Map<String, Object> body) throws Exception {
        var text = Schism.write(body).getBytes(StandardCharsets.UTF_8);
        var connection = (HttpURLConnection) new URL("http://" + nodes.get(op.node()) + path).openConnection();
        connection.setConnectTimeout((int) op.timeoutMs());
        connection.setRequestProperty("Connection", "close");
        connection.setDoOutput(true);
        connection.setFixedLengthStreamingMode(text.length); // otherwise it may be sent twice
        connection.getOutputStream().write(text);
        boolean ok = responseCode(op, connection) == 200;
        try (var stream = ok ? connection.getInputStream() : connection.getErrorStream()) {
            var answer = (Map<?, ?>) Schism.read(new String(stream.readAllBytes(), StandardCharsets.UTF_8));
            if (ok) return answer;
            var why = String.valueOf(answer.get("error"));
            throw Boolean.TRUE.equals(answer.get("definite")) ? new Schism.Fail(why) : new Exception(why);
        }
    }

    /** Waits with `op.await`, because a read timeout would count a pause of this process. */
    private static int responseCode(Schism.Op op, HttpURLConnection connection) throws Exception {
        var code = new FutureTask<>(connection::getResponseCode);
        var reader = new Thread(code);
        reader.start();
        if (op.await((time, unit) -> { unit.timedJoin(reader, time); return code.isDone(); })) return code.get();
        connection.disconnect();
        throw new TimeoutException();
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        switch (op.f()) {
            case "read":
                return ask(op, "/kv/get", Map.of("key", op.key())).get("value");
            case "write":
                ask(op, "/kv/put", Map.of("key", op.key(), "value", op.value()));
                return op.value();
            case "status":
                var status = new HashMap<>(ask(op, "/status", Map.of()));
                status.keySet().retainAll(List.of("leader", "term"));
                return status;
            default:
                throw new Schism.Fail("unknown-function: " + op.f());
        }
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("read", "write", "status"), Client::new);
    }
}
