import java.io.FileOutputStream;
import java.io.IOException;
import java.nio.file.Path;
import java.util.List;
import org.apache.lucene.document.Field;
import org.apache.lucene.document.StringField;
import org.apache.lucene.index.IndexWriter;
import org.apache.lucene.index.IndexWriterConfig;
import org.apache.lucene.store.FSDirectory;

/**
 * Indexer INDEX RECORD NODE: a Lucene writer that waits for its lock. It commits a document each second, and then appends
 * NODE to RECORD. Lucene checks the lock before each change of the index. The program ends at the first error.
 */
public class Indexer {
    public static void main(String[] arguments) throws Exception {
        IndexWriter writer = open(Path.of(arguments[0]));
        FileOutputStream record = new FileOutputStream(arguments[1], true);
        while (true) {
            writer.addDocument(List.of(new StringField("node", arguments[2], Field.Store.YES)));
            writer.commit();
            record.write((arguments[2] + "\n").getBytes());
            Thread.sleep(1000);
        }
    }

    private static IndexWriter open(Path index) throws InterruptedException {
        while (true) {
            try {
                return new IndexWriter(FSDirectory.open(index), new IndexWriterConfig());
            } catch (IOException refusal) {
                Thread.sleep(1000);
            }
        }
    }
}
