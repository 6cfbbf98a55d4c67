import java.io.File;
import java.io.FileOutputStream;
import javax.jms.Connection;
import javax.jms.MessageProducer;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.broker.BrokerService;
import org.apache.activemq.store.SharedFileLocker;
import org.apache.activemq.store.kahadb.KahaDBPersistenceAdapter;

/**
 * Broker STORE LOCKS LOCAL RECORD NODE: an ActiveMQ broker that waits for its lock, and checks it twice a second. It
 * stores a message each second, and then appends NODE to RECORD. The program ends when the broker stops.
 */
public class Broker {
    public static void main(String[] arguments) throws Exception {
        KahaDBPersistenceAdapter store = new KahaDBPersistenceAdapter();
        store.setDirectory(new File(arguments[0]));
        store.setJournalMaxFileLength(1 << 20);
        store.setLockKeepAlivePeriod(500);
        SharedFileLocker locker = new SharedFileLocker();
        locker.setLockAcquireSleepInterval(1000);
        store.setLocker(locker);
        // This must come last, because setLocker() gives the locker the store's directory.
        locker.setDirectory(new File(arguments[1]));

        BrokerService broker = new BrokerService();
        broker.setUseJmx(false);
        broker.setDataDirectory(arguments[2]);
        broker.setPersistenceAdapter(store);
        broker.start();

        try (FileOutputStream record = new FileOutputStream(arguments[3], true)) {
            Connection connection = new ActiveMQConnectionFactory("vm://localhost?create=false").createConnection();
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            MessageProducer producer = session.createProducer(session.createQueue("work"));
            while (true) {
                producer.send(session.createTextMessage(arguments[4]));
                record.write((arguments[4] + "\n").getBytes());
                Thread.sleep(1000);
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }
}
