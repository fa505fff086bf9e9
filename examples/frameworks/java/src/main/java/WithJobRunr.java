import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.List;
import org.jobrunr.configuration.JobRunr;
import org.jobrunr.scheduling.BackgroundJob;
import org.jobrunr.storage.sql.common.SqlStorageProviderFactory;

/** Charges orders with JobRunr on PostgreSQL. The arguments `migrate` and `load` create its tables and place orders. */
public final class WithJobRunr {
    private static final boolean IS_FIXED = "1".equals(System.getenv("FIXED"));
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    public static void charge(int order) throws IOException, InterruptedException {
        var request = HttpRequest.newBuilder(URI.create(System.getenv("PROVIDER_URL") + "/charges"))
                .header("Content-Type", "application/json")
                .timeout(Duration.ofSeconds(30))
                .POST(HttpRequest.BodyPublishers.ofString("{\"order\": " + order + "}"));
        if (IS_FIXED) {
            request.header("Idempotency-Key", "order-" + order);
        }
        int status = HTTP.send(request.build(), HttpResponse.BodyHandlers.discarding()).statusCode();
        if (status != 200) {
            throw new IOException("the provider answered " + status);
        }
    }

    /** Prints each order that the queue has accepted. */
    private static void placeOrders() throws InterruptedException {
        for (int next = 1001; ; next++) {
            int order = next;
            try {
                BackgroundJob.enqueue(() -> charge(order));
                IO.println(order);
            } catch (RuntimeException error) {
                System.err.println(error);
            }
            Thread.sleep(1000);
        }
    }

    /** JobRunr stops its server for good if the database stays away. The fix exits then, so that the copy is restarted. */
    private static void awaitEnd() throws InterruptedException {
        do {
            Thread.sleep(5000);
        } while (!IS_FIXED || JobRunr.getBackgroundJobServer().isRunning());
        System.exit(1);
    }

    public static void main(String[] arguments) throws InterruptedException {
        var database = new HikariDataSource();
        database.setJdbcUrl("jdbc:postgresql://%s:%s/%s"
                .formatted(System.getenv("PGHOST"), System.getenv("PGPORT"), System.getenv("PGDATABASE")));
        database.setUsername(System.getenv("PGUSER"));
        var isWorker = arguments.length == 0;
        JobRunr.configure()
                .useStorageProvider(SqlStorageProviderFactory.using(database))
                .useBackgroundJobServerIf(isWorker)
                .initialize();
        if (isWorker) {
            Runtime.getRuntime().addShutdownHook(new Thread(JobRunr::destroy));
            awaitEnd();
        } else if (List.of(arguments).contains("load")) {
            placeOrders();
        }
        JobRunr.destroy();
    }
}
