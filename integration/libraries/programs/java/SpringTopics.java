import jakarta.jms.ConnectionFactory;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.jms.autoconfigure.JmsAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;

/** `publish` sends numbers to the topic NAME. `subscribe` is Spring Boot with two durable subscriptions to it. */
public class SpringTopics extends Program {
  static ConnectionFactory factory() {
    var urls = PORTS.stream().map(port -> "amqp://" + HOST + ":" + port).toList();
    return new JmsConnectionFactory("guest", "guest", "failover:(" + String.join(",", urls) + ")");
  }

  @ImportAutoConfiguration(JmsAutoConfiguration.class)
  public static class Application {
    @Bean
    ConnectionFactory connectionFactory() {
      return factory();
    }

    @Bean
    static DefaultJmsListenerContainerFactory sharing() {
      var containers = new DefaultJmsListenerContainerFactory();
      containers.setConnectionFactory(factory());
      containers.setSessionTransacted(true);
      containers.setSubscriptionDurable(true);
      containers.setSubscriptionShared(true);
      return containers;
    }

    @JmsListener(destination = "${NAME}", subscription = "durable")
    void durable(String number) {
      System.out.println("durable: " + number);
    }

    @JmsListener(destination = "${NAME}", subscription = "shared", containerFactory = "sharing", concurrency = "2-2")
    void shared(String number) {
      System.out.println("shared: " + number);
    }
  }

  public static void main(String[] arguments) throws Exception {
    if (arguments[0].equals("subscribe")) {
      new SpringApplicationBuilder(Application.class).web(WebApplicationType.NONE).properties(
          "spring.main.banner-mode=off", "spring.jms.pub-sub-domain=true", "spring.jms.subscription-durable=true",
          "spring.jms.client-id=app").run();
      return;
    }
    var context = factory().createContext();
    for (int next = 0; ; next++) {
      context.createProducer().send(context.createTopic(NAME), String.valueOf(next));
      System.out.println("confirmed: " + next);
      Thread.sleep(20);
    }
  }
}
