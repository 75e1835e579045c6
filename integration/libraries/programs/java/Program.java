import java.util.List;
import java.util.concurrent.Callable;

/** What the Java programs share. integration/libraries/runner.py describes their input and output. */
class Program {
  static final String HOST = "127.0.0.1";
  static final String NAME = System.getenv("NAME");
  static final List<String> PORTS = List.of(System.getenv("PORTS").split(","));
  static final String TLS_PORT = System.getenv("TLS_PORT");
  static final String CA_FILE = System.getenv("CA_FILE");
  static final int WAIT_MS = 30_000;

  static void show(String scene, Callable<Object> action) {
    try {
      System.out.println(scene + ": " + action.call());
    } catch (Exception error) {
      error.printStackTrace();
      System.out.println(scene + ": " + error.getClass().getSimpleName());
    }
  }

  static byte[] allBytes(int size) {
    var bytes = new byte[size];
    for (int i = 0; i < size; i++) bytes[i] = (byte) i;
    return bytes;
  }
}
