import java.net.ConnectException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.*;
import schism.Schism;

final class Client implements Schism.Client {
    private final Map<String, String> nodes;
    /** The request that releases each held lock. */
    private final Map<String, Map<String, Object>> leases = new HashMap<>();

    Client(Map<String, String> nodes) { this.nodes = nodes; }

    private Map<?, ?> ask(Schism.Op op, String path, Map<String, Object> body) throws Exception {
        var text = Schism.write(body).getBytes(StandardCharsets.UTF_8);
        var connection = (HttpURLConnection) URI.create("http://" + nodes.get(op.node()) + path).toURL().openConnection();
        connection.setConnectTimeout((int) op.timeoutMs());
        connection.setRequestProperty("Connection", "close");
        connection.setDoOutput(true);
        connection.setFixedLengthStreamingMode(text.length); // otherwise it may be sent twice
        try {
            connection.connect();
        } catch (ConnectException refused) {
            throw new Schism.Fail("unreachable");
        }
        connection.getOutputStream().write(text);
        boolean ok = responseCode(op, connection) == 200;
        try (var stream = ok ? connection.getInputStream() : connection.getErrorStream()) {
            var answer = (Map<?, ?>) Schism.read(new String(stream.readAllBytes(), StandardCharsets.UTF_8));
            if (ok) return answer;
            var why = String.valueOf(answer.get("error"));
            if (!op.f().equals("acquire") && List.of("no-session", "not-holder").contains(why)) why = "not-held";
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

    private Map<String, Object> lease(Schism.Op op) throws Schism.Fail {
        if (!leases.containsKey(op.key())) throw new Schism.Fail("not-held");
        return leases.get(op.key());
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        switch (op.f()) {
            case "read":
                return ask(op, "/kv/get", Map.of("key", op.key())).get("value");
            case "write":
                ask(op, "/kv/put", Map.of("key", op.key(), "value", op.value()));
                return op.value();
            case "cas":
                var pair = (List<?>) op.value();
                var swap = new HashMap<String, Object>(Map.of("key", op.key(), "new", pair.get(1)));
                swap.put("old", pair.get(0)); // may be null
                ask(op, "/kv/cas", swap);
                return pair;
            case "acquire":
                Object session = ask(op, "/session/open", Map.of("ttl_ms", ((Map<?, ?>) op.value()).get("ttl_ms"))).get("session");
                Object token = ask(op, "/lock/acquire", Map.of("key", op.key(), "session", session)).get("token");
                leases.put(op.key(), Map.of("key", op.key(), "session", session, "token", token));
                return Map.of("token", token);
            case "renew":
                ask(op, "/session/renew", Map.of("session", lease(op).get("session")));
                return null;
            case "release":
                ask(op, "/lock/release", lease(op));
                leases.remove(op.key());
                return null;
            case "replica-state":
                var dump = ask(op, "/dump", Map.of());
                return Map.of("position", dump.get("applied"), "state", dump.get("kv"));
            case "status":
                var status = new HashMap<>(ask(op, "/status", Map.of()));
                status.keySet().retainAll(List.of("leader", "term"));
                return status;
            default:
                throw new Schism.Fail("unknown-function: " + op.f());
        }
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("read", "write", "cas", "acquire", "renew", "release", "status", "replica-state"), Client::new);
    }
}
