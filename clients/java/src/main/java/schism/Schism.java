package schism;

import java.io.*;
import java.net.ConnectException;
import java.net.NoRouteToHostException;
import java.net.SocketException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Function;

/** The client protocol of schism, for clients in Java (`schism docs client-protocol`). */
public final class Schism {
    /** These have no effect, so their errors are definite failures. The handshake may have another list. */
    private static final Set<String> READS = Set.of("read", "read-serializable", "final-read", "get", "status");
    /** A library that honors its timeout answers within this much more. */
    private static final long GRACE_MS = 500;
    /** A waiting thread reads the clock this often; a gap of two slices is a pause of the process. */
    private static final long SLICE_MS = 100;
    private static final PrintStream OUT =
        new PrintStream(new FileOutputStream(FileDescriptor.out), true, StandardCharsets.UTF_8);
    /** The entry of `Op.served` that says whether the client relies on `node()`. It is not sent. */
    private static final String USES_NODE = "uses-node";
    /** The entry of `Op.served` with the `Claim` of an acquire. It is not sent. */
    private static final String CLAIM = "claim";
    private static final Set<Object> LOGGED = ConcurrentHashMap.newKeySet();
    private static List<String> variants = List.of();
    private static String variant = "";

    /** The harness's handshake, with `workload`, `params` and `vault`. It is set before any client is created. */
    public static Map<?, ?> hello = Map.of();

    public enum Option {
        /** Declares that the client library keeps leases alive by itself. */
        RENEWS_IN_BACKGROUND,
        /**
         * Keeps a client that is still blocked in a call that timed out. By default it is replaced, unless it was
         * ever asked to acquire a lock.
         */
        KEEP_BLOCKED,
        /** Declares that a release succeeds only if the client still owns the lock. */
        RELEASE_CHECKS_OWNER,
        /**
         * Declares that an acquire waits for the lock, for up to `op.waitLimit()`. If it outlasts its timeout, the
         * worker's next acquire of that key joins it.
         */
        ACQUIRE_WAITS,
        /**
         * Declares that the client passes on the library's signal with `op.lost()`, which then decides `renew`. It
         * implies `RENEWS_IN_BACKGROUND`.
         */
        SIGNALS_LOSS,
    }

    /** An operation: run `f` on `node` with `key` and `value`, within `timeoutMs()`. */
    public record Op(String f, String node, String key, Object value, long process, Countdown countdown, Map<String, Object> served) {
        Op(String f, String node, String key, Object value, long process, Countdown countdown) {
            this(f, node, key, value, process, countdown, new ConcurrentHashMap<>());
        }

        public Op(String f, String node, String key, Object value, long timeoutMs) {
            this(f, node, key, value, 0, new Countdown(timeoutMs));
        }

        /** The server to contact. Once it is read, a success names it, unless `servedBy` is called. */
        @Override
        public String node() {
            served.putIfAbsent(USES_NODE, true);
            return node;
        }

        /**
         * Names the server and the consensus group or shard that serve the operation; either may be null. Call it before
         * sending, so that a failure names them too.
         */
        public void servedBy(String server, String group) {
            served.keySet().retainAll(Set.of(CLAIM));
            served.put(USES_NODE, false);
            if (server != null) served.put("node", server);
            if (group != null) served.put("group", group);
        }

        private Map<String, Object> reply(Map<String, ?> fields) {
            var message = new HashMap<String, Object>(served);
            message.remove(USES_NODE);
            message.remove(CLAIM);
            message.putAll(fields);
            return message;
        }

        /** The way of use to test, one of those given to `declareVariants`. */
        public String variant() { return variant; }

        /** How long an acquire waits for the lock before it fails with "held". With zero it tries once. */
        public Duration waitLimit() {
            return Duration.ofMillis(value instanceof Map<?, ?> map && map.get("wait_ms") instanceof Number ms ? ms.longValue() : 0);
        }

        /** Passes on the library's signal that the lock of this acquire is lost. Any thread may call it at any time. */
        public void lost() { claim().lose(); }

        private Claim claim() { return (Claim) served.computeIfAbsent(CLAIM, name -> new Claim()); }

        /** The remaining time, at least 1. Time during which the process is paused does not count. */
        public long timeoutMs() { return Math.max(countdown.remainingMs(), 1); }

        /** Waits until `ready`, such as `latch::await`, is true or the time is up. It does not expire during a pause. */
        public boolean await(Condition ready) throws Exception { return countdown.await(ready, 0); }

        /**
         * Sends an unsolicited event about the key, such as "lost" when a lock is known to be gone. Any thread may
         * call it, also after the operation has completed.
         */
        public void tell(String event, Object details) {
            send(Map.of("x", "event", "f", event, "process", process, "key", key), details);
        }
    }

    /** A wait with a time limit, which returns whether it succeeded. */
    public interface Condition {
        boolean await(long time, TimeUnit unit) throws Exception;
    }

    /** The operation did not and will not take effect. Any other exception means the outcome is unknown. */
    public static final class Fail extends Exception {
        private static final long serialVersionUID = 1;

        public Fail(String why) { super(why); }
    }

    /** Runs one worker's operations sequentially. It must never retry a request. */
    public interface Client {
        Object invoke(Op op) throws Exception;
    }

    /** Names ways to use the library; the first is the default. Call it before `serve`. */
    public static void declareVariants(String... names) { variants = List.of(names); }

    /**
     * Handles requests from the harness until end of input. `can` lists the supported functions;
     * `make` creates the client for one worker, given the address of each node.
     */
    public static void serve(List<String> can, Function<Map<String, String>, Client> make, Option... options) throws Exception {
        System.setOut(System.err); // redirect all other output to the log
        try {
            dispatch(can, make, List.of(options));
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1); // other threads would keep the process alive
        }
        System.exit(0);
    }

    private static void dispatch(List<String> can, Function<Map<String, String>, Client> make, List<Option> options)
            throws Exception {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        hello = (Map<?, ?>) read(in.readLine());
        if (!hello.get("protocol").equals(1L)) throw new Exception("expected protocol 1, found " + hello.get("protocol"));
        var nodes = new LinkedHashMap<String, String>();
        for (var node : (List<?>) hello.get("nodes"))
            nodes.put((String) ((Map<?, ?>) node).get("id"), (String) ((Map<?, ?>) node).get("addr"));
        var reply = new HashMap<String, Object>(Map.of("x", "hello", "client", "java 0.6.0", "can", can, "max_in_flight", 64));
        var renews = options.contains(Option.RENEWS_IN_BACKGROUND) || options.contains(Option.SIGNALS_LOSS);
        if (renews) reply.put("renews", "background");
        if (options.contains(Option.RELEASE_CHECKS_OWNER)) reply.put("release", "checks-owner");
        if (options.contains(Option.ACQUIRE_WAITS)) reply.put("acquire", "waits");
        if (options.contains(Option.SIGNALS_LOSS)) {
            var offered = new LinkedHashSet<>(can);
            offered.add("renew");
            reply.putAll(Map.of("loss", "signals", "can", offered));
        }
        if (!variants.isEmpty()) {
            variant = hello.get("params") instanceof Map<?, ?> params && params.get("variant") instanceof String chosen
                && !chosen.isEmpty() ? chosen : variants.get(0);
            if (!variants.contains(variant)) throw new Exception("unknown variant " + write(variant) + "; choose one of " + variants);
            reply.put("variants", variants);
        }
        send(reply);
        var releasesLate = renews && (hello.containsKey("vault") || "conversation".equals(hello.get("workload")));
        var workers = new HashMap<Long, Worker>();
        for (String line; (line = in.readLine()) != null; ) {
            var request = (Map<?, ?>) read(line);
            var thread = ((Number) request.get(request.containsKey("thread") ? "thread" : "process")).longValue();
            var worker = workers.computeIfAbsent(thread, t -> new Worker(can, make, nodes, options, releasesLate, t));
            worker.queue.execute(() -> worker.handle(request));
        }
        for (var worker : workers.values()) worker.queue.submit(() -> {}).get();
    }

    /** What the library believes about one acquire. A loss is reported once, between the grant and `end`. */
    private static final class Claim {
        volatile boolean isLost;
        private Runnable report;

        synchronized void grant(Op op, Object grant) {
            var token = grant instanceof Map<?, ?> map ? map.get("token") : null;
            report = () -> op.tell("lost", token == null ? null : Map.of("token", token));
            if (isLost) lose();
        }

        synchronized void lose() {
            isLost = true;
            if (report != null) report.run();
            end();
        }

        synchronized void end() { report = null; }
    }

    /** A call of the user's code. An operation that joins it holds its monitor while it waits. */
    private static final class Call {
        final Op op;
        final CountDownLatch done = new CountDownLatch(1);
        final CompletableFuture<Object> result = new CompletableFuture<>();
        private boolean isTaken;

        Call(Op op) { this.op = op; }

        /** Waits for an acquire that outlasted its timeout, and returns whether its result belongs to `next`. */
        synchronized boolean join(Op next) throws Exception {
            if (isTaken || !next.f().equals("acquire") || !next.key().equals(op.key())) return false;
            if (!next.countdown().await(done::await, GRACE_MS)) throw new TimeoutException();
            next.served().put(CLAIM, op.claim());
            isTaken = true;
            return true;
        }

        /** Takes the result of the finished call, unless an operation has joined it. */
        synchronized boolean abandon() {
            var wasTaken = isTaken;
            isTaken = true;
            return !wasTaken;
        }

        Object get() throws Throwable {
            try {
                return result.get();
            } catch (ExecutionException failure) {
                throw failure.getCause();
            }
        }
    }

    /** Owns one client, and the thread on which it is created and called. */
    private static final class Worker {
        final ExecutorService queue = Executors.newSingleThreadExecutor();
        private final List<String> can, names;
        private final Callable<Client> make;
        private final boolean releasesLate, waits, signalsLoss;
        /** The grants, by key. */
        private final Map<String, Claim> claims = new HashMap<>();
        private final Collection<?> reads = hello.get("params") instanceof Map<?, ?> params
            && params.get("read_only_functions") instanceof List<?> declared ? declared : READS;
        private ExecutorService caller = Executors.newSingleThreadExecutor();
        private CountDownLatch returned = new CountDownLatch(0);
        private volatile Client client;
        /** The last acquire that outlasted its timeout. */
        private Call pending;
        private boolean keep;
        private long nextNode;

        Worker(List<String> can, Function<Map<String, String>, Client> make, Map<String, String> nodes, List<Option> options,
                boolean releasesLate, long thread) {
            this.releasesLate = releasesLate;
            this.can = can;
            this.names = List.copyOf(nodes.keySet());
            this.make = () -> make.apply(nodes);
            this.keep = options.contains(Option.KEEP_BLOCKED);
            this.waits = options.contains(Option.ACQUIRE_WAITS);
            this.signalsLoss = options.contains(Option.SIGNALS_LOSS);
            this.nextNode = thread;
        }

        void handle(Map<?, ?> request) {
            var node = Objects.toString(request.get("node"), names.get(Math.floorMod(nextNode, names.size())));
            var op = new Op((String) request.get("f"), node, Objects.toString(request.get("key"), "default"),
                request.get("value"), ((Number) request.get("process")).longValue(),
                new Countdown(((Number) request.get("timeout_ms")).longValue()));
            var acquires = op.f().equals("acquire");
            if ((acquires || op.f().equals("release")) && claims.containsKey(op.key())) claims.remove(op.key()).end();
            boolean sent = true; // a joined call was sent earlier
            String why;
            try {
                Object result;
                if (answersRenewal(op)) result = null;
                else if (waits && pending != null && pending.join(op)) result = pending.get();
                else {
                    sent = false;
                    if (!can.contains(op.f())) throw new Fail("unknown-function: " + op.f());
                    var idle = idleClient(op);
                    keep |= acquires;
                    sent = !reads.contains(op.f());
                    result = call(op, () -> idle.invoke(op));
                }
                if (request.get("node") == null && Boolean.TRUE.equals(op.served().get(USES_NODE))) op.servedBy(node, null);
                send(op.reply(Map.of("x", "ok", "id", request.get("id"))), result);
                if (acquires && !Boolean.FALSE.equals(result)) {
                    claims.put(op.key(), op.claim());
                    op.claim().grant(op, result);
                }
                return;
            } catch (Fail fail) {
                sent = false;
                why = Objects.toString(fail.getMessage(), "unavailable");
            } catch (TimeoutException timeout) {
                why = "timeout";
            } catch (Throwable error) {
                logOnce(error);
                why = errorCode(error, sent ? "unknown" : "unavailable") + ": " + error;
            }
            nextNode++;
            send(op.reply(Map.of("x", sent ? "info" : "fail", "id", request.get("id"), "error", why)));
        }

        /** Whether this is a `renew` that succeeds without a call of the client. */
        private boolean answersRenewal(Op op) throws Fail {
            if (!signalsLoss || !op.f().equals("renew")) return false;
            if (!claims.containsKey(op.key()) || claims.get(op.key()).isLost) throw new Fail("not-held");
            return !can.contains("renew");
        }

        private Client idleClient(Op op) throws Throwable {
            if (returned.getCount() > 0) {
                if (!keep && client != null) {
                    log(op, "replacing the client object, which is still blocked");
                    caller.shutdown();
                    caller = Executors.newSingleThreadExecutor();
                    client = null;
                } else if (!op.await(returned::await))
                    throw new Fail("client-blocked: an earlier call has not returned; pass op.timeoutMs() to the library");
            }
            if (client == null) call(op, () -> client = make.call());
            return client;
        }

        /** The harness does not know of a grant after the timeout, so the library would renew it forever. */
        private void releaseLateGrant(Op op, Object grant) {
            if (!(releasesLate || waits) || Boolean.FALSE.equals(grant)) return;
            var value = Collections.singletonMap("token", grant instanceof Map<?, ?> map ? read(write(map.get("token"))) : null);
            var release = new Op("release", op.node(), op.key(), value, op.process(), new Countdown(op.countdown().limitMs));
            log(release, "releasing a lock that was granted too late");
            try {
                client.invoke(release);
            } catch (Exception error) {
                logOnce(error);
            }
        }

        /** Runs the user's code, which continues after a timeout. */
        private Object call(Op op, Callable<?> function) throws Throwable {
            var acquires = client != null && op.f().equals("acquire"); // without a client, the call creates one
            var call = new Call(op);
            var done = returned = call.done;
            var result = call.result;
            caller.execute(() -> {
                try {
                    result.complete(function.call());
                } catch (Throwable error) {
                    result.completeExceptionally(error);
                }
                done.countDown();
            });
            if (!op.countdown().await(done::await, GRACE_MS)) {
                result.whenComplete((value, error) -> {
                    log(op, (error == null ? "returned " + value : "threw " + error) + " after its timeout");
                    if (error != null && !(error instanceof Fail)) logOnce(error);
                });
                if (acquires) pending = call;
                var idle = returned = new CountDownLatch(1);
                caller.execute(() -> {
                    if (acquires && call.abandon()) result.thenAccept(grant -> releaseLateGrant(op, grant));
                    idle.countDown();
                });
                throw new TimeoutException();
            }
            return call.get();
        }
    }

    /** An operation's remaining time. It runs only while a worker polls it, and so not during a pause. */
    private static final class Countdown {
        final long limitMs;
        private long leftNs, readAtNs = System.nanoTime();

        Countdown(long timeoutMs) {
            limitMs = timeoutMs;
            leftNs = timeoutMs * 1_000_000;
        }

        synchronized long remainingMs() {
            long elapsedNs = System.nanoTime() - readAtNs;
            readAtNs += elapsedNs;
            if (elapsedNs < 2 * SLICE_MS * 1_000_000) leftNs -= elapsedNs;
            return leftNs / 1_000_000;
        }

        boolean await(Condition ready, long graceMs) throws Exception {
            for (long leftMs; (leftMs = remainingMs() + graceMs) > 0; )
                if (ready.await(Math.min(leftMs, SLICE_MS), TimeUnit.MILLISECONDS)) return true;
            return ready.await(0, TimeUnit.MILLISECONDS);
        }
    }

    /** The protocol's code for a network error or one of its causes. Libraries have their own timeout classes. */
    private static String errorCode(Throwable error, String other) {
        for (int depth = 0; error != null && depth < 10; depth++, error = error.getCause()) {
            if (error.getClass().getSimpleName().contains("Timeout")) return "timeout";
            if (error instanceof ConnectException || error instanceof NoRouteToHostException) return "unreachable";
            if (error instanceof SocketException || error instanceof EOFException) return "connection-lost";
        }
        return other;
    }

    private static void log(Op op, String message) {
        System.err.println(op.f() + " of process " + op.process() + ": " + message);
    }

    /** Logs once per type and stack trace: during a fault, every operation may throw. */
    private static void logOnce(Throwable error) {
        if (LOGGED.add(List.of(error.getClass(), List.of(error.getStackTrace())))) error.printStackTrace();
    }

    /** Adds a `value`, which unlike an entry of `Map.of` may be null. */
    private static void send(Map<String, ?> fields, Object value) {
        var message = new HashMap<String, Object>(fields);
        message.put("value", value);
        send(message);
    }

    private static synchronized void send(Map<String, ?> message) { OUT.println(write(message)); }

    /** Serializes a value as JSON. */
    public static String write(Object value) {
        if (value instanceof String text) {
            var out = new StringBuilder("\"");
            for (char c : text.toCharArray())
                if (c == '"' || c == '\\') out.append('\\').append(c);
                else if (c < ' ') out.append(String.format("\\u%04x", (int) c));
                else out.append(c);
            return out.append('"').toString();
        }
        var parts = new StringJoiner(",");
        if (value instanceof Map<?, ?> map) {
            map.forEach((name, entry) -> parts.add(write(name) + ":" + write(entry)));
            return "{" + parts + "}";
        }
        if (value instanceof Collection<?> list) {
            list.forEach(entry -> parts.add(write(entry)));
            return "[" + parts + "]";
        }
        return String.valueOf(value);
    }

    /** Parses JSON into maps, lists, strings, longs, doubles, booleans and null. */
    public static Object read(String text) { return new Reader(text).value(); }

    private static final class Reader {
        private final String text;
        private int at;

        Reader(String text) { this.text = text; }

        private char next() {
            while (Character.isWhitespace(text.charAt(at))) at++;
            return text.charAt(at);
        }

        Object value() {
            switch (next()) {
                case '{' -> {
                    var map = new LinkedHashMap<String, Object>();
                    for (at++; next() != '}'; ) {
                        if (next() == ',') at++;
                        next();
                        var name = string();
                        next();
                        at++; // the colon
                        map.put(name, value());
                    }
                    at++;
                    return map;
                }
                case '[' -> {
                    var list = new ArrayList<Object>();
                    for (at++; next() != ']'; ) {
                        if (next() == ',') at++;
                        list.add(value());
                    }
                    at++;
                    return list;
                }
                case '"' -> { return string(); }
                default -> {
                    int from = at;
                    while (at < text.length() && ",]} \t\r\n".indexOf(text.charAt(at)) < 0) at++;
                    var word = text.substring(from, at);
                    if (word.equals("null")) return null;
                    if (word.equals("true") || word.equals("false")) return word.equals("true");
                    try {
                        return Long.parseLong(word);
                    } catch (NumberFormatException notALong) {
                        return Double.parseDouble(word);
                    }
                }
            }
        }

        private String string() {
            var out = new StringBuilder();
            for (at++; text.charAt(at) != '"'; at++) {
                char c = text.charAt(at);
                if (c != '\\') { out.append(c); continue; }
                c = text.charAt(++at);
                int known = "nrtbf".indexOf(c);
                if (c == 'u') {
                    out.append((char) Integer.parseInt(text.substring(at + 1, at + 5), 16));
                    at += 4;
                } else out.append(known < 0 ? c : "\n\r\t\b\f".charAt(known));
            }
            at++;
            return out.toString();
        }
    }
}
