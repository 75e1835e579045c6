import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Scanner;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.ImmediateRequeueAmqpException;
import org.springframework.amqp.core.*;
import org.springframework.amqp.listener.ListenerExecutionFailedException;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory.ConfirmType;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.retry.*;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.rabbitmq.autoconfigure.RabbitAutoConfiguration;
import org.springframework.context.annotation.Bean;

/**
 * Spring retries in memory, and its recoverer then republishes the job to a wait queue. A poison job is requeued
 * until it reaches the delivery limit. test_frameworks.py describes the input and output.
 */
public class Jobs extends SpringProgram {
  static volatile boolean isFixed;

  @ImportAutoConfiguration(RabbitAutoConfiguration.class)
  public static class Application {
    @Bean
    static Declarables queues() {
      var wait = QueueBuilder.durable("jobs.wait").ttl(100).deadLetterExchange("").deadLetterRoutingKey("jobs");
      return new Declarables(new Queue("jobs"), wait.build());
    }

    @Bean
    static MessageRecoverer recoverer(RabbitTemplate template) {
      var republisher = new RepublishMessageRecovererWithConfirms(template, "", "jobs.wait", ConfirmType.CORRELATED) {
        @Override
        protected Map<String, ?> additionalHeaders(Message message, Throwable cause) {
          return Map.of("attempt", attempt(message) + 1);
        }
      };
      return (message, cause) -> {
        if (attempt(message) == 1 && job(message) % 10 == 0 && !isFixed) {
          throw new ListenerExecutionFailedException("poison", new ImmediateRequeueAmqpException("poison"), message);
        }
        republisher.recover(message, cause);
      };
    }

    @RabbitListener(queues = "jobs")
    void work(Message message) {
      if (attempt(message) < 2) throw new IllegalStateException("planned");
      System.out.println("done: " + job(message));
    }
  }

  public static void main(String[] arguments) throws Exception {
    var listener = "spring.rabbitmq.listener.simple.";
    var context = start(Application.class, listener + "prefetch=5", listener + "retry.enabled=true",
        listener + "retry.max-retries=1", listener + "retry.initial-interval=1ms",
        "logging.level.root=error");
    var template = context.getBean(RabbitTemplate.class);
    for (var lines = new Scanner(System.in); lines.hasNext(); ) {
      var line = lines.next();
      if (line.equals("fixed")) {
        isFixed = true;
        continue;
      }
      for (long backoff = 200; !publish(template, line); backoff = Math.min(2 * backoff, 5000)) {
        Thread.sleep((long) (Math.random() * backoff));
      }
      System.out.println("confirmed: " + line);
    }
  }

  static boolean publish(RabbitTemplate template, String job) throws Exception {
    var sent = new CorrelationData();
    try {
      var message = MessageBuilder.withBody(job.getBytes(StandardCharsets.UTF_8)).setHeader("x-dedup-id", job);
      template.send("", "jobs", message.build(), sent);
      return await(sent.getFuture()).ack() && sent.getReturned() == null;
    } catch (AmqpException error) {
      System.err.println("resending after " + error);
      return false;
    }
  }

  static int job(Message message) {
    return Integer.parseInt(new String(message.getBody(), StandardCharsets.UTF_8));
  }

  static int attempt(Message message) {
    return (int) message.getMessageProperties().getHeaders().getOrDefault("attempt", 0);
  }
}
