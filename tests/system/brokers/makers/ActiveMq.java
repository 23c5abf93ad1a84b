import org.apache.activemq.broker.BrokerService;
import org.apache.activemq.store.kahadb.KahaDBPersistenceAdapter;
import java.io.File;

/** ActiveMQ Classic in DIRECTORY, with MQTT on PORT. SIGTERM stops it as its own script does. */
public class ActiveMq {
    public static void main(String[] arguments) throws Exception {
        KahaDBPersistenceAdapter store = new KahaDBPersistenceAdapter();
        store.setDirectory(new File(arguments[0], "kahadb"));
        BrokerService broker = new BrokerService();
        broker.setUseJmx(false);
        broker.setPersistenceAdapter(store);
        broker.setDataDirectory(arguments[0]);
        broker.addConnector("mqtt://127.0.0.1:" + arguments[1]);
        // It stops when the process is asked to.
        broker.start();
        broker.waitUntilStopped();
    }
}
