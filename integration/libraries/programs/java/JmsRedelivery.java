import jakarta.jms.*;
import java.util.ArrayList;
import java.util.List;

/** Qpid JMS with a redelivery policy. Each queue in QUEUES is named PREFIX.SCENE.MAX_REDELIVERIES. */
public class JmsRedelivery extends Program {
  static final int MESSAGES = Integer.parseInt(System.getenv("MESSAGES"));
  static final int POISON_EVERY = 10;
  /** After so many attempts the program gives a poison message up, so that a wrong broker cannot block it. */
  static final int ATTEMPTS_MAX = 6;
  static int connections;

  final List<String> seen = new ArrayList<>();
  final int[] attempts = new int[MESSAGES];
  final String queue, scene, policy;
  Connection connection;
  Session session;
  MessageConsumer consumer;

  public static void main(String[] arguments) {
    for (var queue : System.getenv("QUEUES").split(",")) show(queue, new JmsRedelivery(queue)::play);
    System.exit(0);
  }

  JmsRedelivery(String name) {
    var parts = name.split("\\.");
    queue = "/queues/" + name;
    scene = parts[1];
    policy = "jms.redeliveryPolicy.maxRedeliveries=" + parts[2];
  }

  /** Returns [number, JMSXDeliveryCount] of each message that the application gets. */
  Object play() throws JMSException {
    open();
    var producer = session.createProducer(session.createQueue(queue));
    for (int number = 0; number < MESSAGES; number++) producer.send(session.createTextMessage("" + number));
    if (session.getTransacted()) session.commit();
    for (Message message; (message = consumer.receiveNoWait()) != null; ) {
      int number = Integer.parseInt(message.getBody(String.class));
      seen.add("[" + number + ", " + message.getIntProperty("JMSXDeliveryCount") + "]");
      if (number % POISON_EVERY == 0 && ++attempts[number] < ATTEMPTS_MAX) fail();
      else if (session.getTransacted()) session.commit();
      else message.acknowledge();
      if (scene.equals("consumer")) {
        consumer.close();
        consumer = session.createConsumer(session.createQueue(queue));
      }
    }
    connection.close();
    return seen;
  }

  void fail() throws JMSException {
    switch (scene) {
      case "session" -> {
        session.close();
        begin();
      }
      case "connection" -> {
        connection.close();
        open();
      }
      default -> session.rollback();
    }
  }

  /** Each connection goes to the next node. */
  void open() throws JMSException {
    connection = QpidJms.connect(QpidJms.url(connections++, policy));
    begin();
  }

  void begin() throws JMSException {
    session = connection.createSession(scene.equals("session") ? Session.CLIENT_ACKNOWLEDGE : Session.SESSION_TRANSACTED);
    consumer = session.createConsumer(session.createQueue(queue));
  }
}
