import jakarta.jms.ConnectionFactory;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.jms.autoconfigure.JmsAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.JmsException;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.core.JmsTemplate;

/**
 * Spring Boot with its defaults, over Qpid JMS. It sends numbers to NAME.orders. A listener answers each with an
 * invoice to NAME.live, and then fails at the first attempt of every fifth. Each invoice has an id of its own.
 */
public class SpringJms extends Program {
  static final Set<String> failed = ConcurrentHashMap.newKeySet();
  static volatile JmsTemplate template;

  @ImportAutoConfiguration(JmsAutoConfiguration.class)
  public static class Application {
    @Bean
    ConnectionFactory connectionFactory() {
      var urls = PORTS.stream().map(port -> "amqp://" + HOST + ":" + port).toList();
      return new JmsConnectionFactory("guest", "guest", "failover:(" + String.join(",", urls) + ")");
    }

    @JmsListener(destination = "${NAME}.orders")
    void bill(String number) {
      var invoice = number + " " + UUID.randomUUID();
      template.convertAndSend(NAME + ".live", invoice);
      if (Integer.parseInt(number) % 5 == 0 && failed.add(number)) {
        System.out.println("rolled back: " + invoice);
        throw new IllegalStateException("on purpose");
      }
    }

    @JmsListener(destination = "${NAME}.live")
    void receive(String invoice) {
      System.out.println("received: " + invoice);
    }
  }

  public static void main(String[] arguments) throws Exception {
    var context = new SpringApplicationBuilder(Application.class)
        .web(WebApplicationType.NONE).properties("spring.main.banner-mode=off").run();
    template = context.getBean(JmsTemplate.class);
    for (int next = 0; ; next++) {
      try {
        template.convertAndSend(NAME + ".orders", String.valueOf(next));
        System.out.println("confirmed: " + next);
      } catch (JmsException error) {
        System.err.println(error);
      }
      Thread.sleep(10);
    }
  }
}
