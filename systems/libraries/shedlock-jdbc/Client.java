import com.zaxxer.hikari.HikariDataSource;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;

/** The lease is `lockAtMostFor`. ShedLock never waits for a lock, and has no fencing token. */
final class Client implements Schism.Client {
    private final LockProvider provider;
    private SimpleLock lock;

    Client(String address, boolean dbTime) {
        var database = new HikariDataSource();
        database.setJdbcUrl("jdbc:postgresql://" + address + "/postgres?user=postgres&sslmode=disable&connectTimeout=2&socketTimeout=2");
        database.setMaximumPoolSize(1);
        database.setConnectionTimeout(2000);
        var settings = JdbcTemplateLockProvider.Configuration.builder()
            .withJdbcTemplate(new JdbcTemplate(database))
            .withLockedByValue(UUID.randomUUID().toString()); // the default is the host name, which clients may share
        if (dbTime) settings.usingDbTime();
        provider = new JdbcTemplateLockProvider(settings.build());
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        SimpleLock held = lock;
        if (op.f().equals("acquire")) {
            lock = provider.lock(new LockConfiguration(Instant.now(), op.key(), ttl(op), Duration.ZERO))
                .orElseThrow(() -> new Schism.Fail("held"));
        } else if (held == null) {
            throw new Schism.Fail("not-held");
        } else if (op.f().equals("renew")) {
            lock = held.extend(ttl(op), Duration.ZERO).orElse(null); // `held` is invalid now, even if this failed
            if (lock == null) throw new Schism.Fail("not-held");
        } else {
            held.unlock(); // it does not report whether the lock was still ours
            lock = null; // after an exception, the unlock can be repeated
        }
        return null;
    }

    private static Duration ttl(Schism.Op op) {
        return Duration.ofMillis((Long) ((Map<?, ?>) op.value()).get("ttl_ms"));
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), nodes -> new Client(nodes.get("n1"), args[0].equals("true")));
    }
}
