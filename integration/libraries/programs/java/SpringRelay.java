import io.netty.handler.ssl.SslContextBuilder;
import java.io.File;
import java.lang.reflect.Type;
import java.net.InetSocketAddress;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.tomcat.autoconfigure.servlet.TomcatServletWebServerAutoConfiguration;
import org.springframework.boot.webmvc.autoconfigure.DispatcherServletAutoConfiguration;
import org.springframework.context.event.EventListener;
import org.springframework.messaging.handler.annotation.MessageMapping;
import org.springframework.messaging.simp.SimpMessagingTemplate;
import org.springframework.messaging.simp.annotation.SendToUser;
import org.springframework.messaging.simp.broker.BrokerAvailabilityEvent;
import org.springframework.messaging.simp.config.MessageBrokerRegistry;
import org.springframework.messaging.simp.stomp.*;
import org.springframework.messaging.tcp.reactor.ReactorNettyTcpClient;
import org.springframework.scheduling.concurrent.ConcurrentTaskScheduler;
import org.springframework.stereotype.Controller;
import org.springframework.web.socket.client.standard.StandardWebSocketClient;
import org.springframework.web.socket.config.annotation.*;
import org.springframework.web.socket.messaging.WebSocketStompClient;
import reactor.netty.tcp.TcpClient;

/** A Spring application with a broker relay. Spring's WebSocket client plays its browsers. */
public class SpringRelay extends Program {
  static final String WORK = "/amq/queue/" + NAME + ".work";
  static final BlockingQueue<Boolean> availability = new LinkedBlockingQueue<>();
  static final WebSocketStompClient browsers = new WebSocketStompClient(new StandardWebSocketClient());
  static String site;

  @Controller
  @EnableWebSocketMessageBroker
  @ImportAutoConfiguration({
    TomcatServletWebServerAutoConfiguration.class, DispatcherServletAutoConfiguration.class
  })
  public static class Application implements WebSocketMessageBrokerConfigurer {
    public void registerStompEndpoints(StompEndpointRegistry registry) {
      registry.setPreserveReceiveOrder(true).addEndpoint("/ws");
    }

    public void configureMessageBroker(MessageBrokerRegistry registry) {
      registry.setApplicationDestinationPrefixes("/app").setPreservePublishOrder(true)
          .enableStompBrokerRelay("/topic", "/queue", "/amq/queue", "/exchange")
          .setVirtualHost("/")
          .setSystemHeartbeatSendInterval(2000)
          .setSystemHeartbeatReceiveInterval(2000)
          .setUserRegistryBroadcast("/topic/" + NAME + ".users")
          .setTcpClient(new ReactorNettyTcpClient<>(SpringRelay::dial, new StompReactorNettyCodec()));
    }

    @MessageMapping("/ask")
    @SendToUser("/queue/answers")
    public String answer(String question) {
      return question + " pong";
    }

    @EventListener
    public void note(BrokerAvailabilityEvent event) {
      availability.add(event.isBrokerAvailable());
    }
  }

  /** With TLS if there is a port for it, else to the nodes in turn. */
  static TcpClient dial(TcpClient client) {
    var ports = TLS_PORT == null ? PORTS : List.of(TLS_PORT);
    var attempts = new AtomicInteger();
    client = client.remoteAddress(() -> new InetSocketAddress(HOST, Integer.parseInt(ports.get(attempts.getAndIncrement() % ports.size()))));
    if (TLS_PORT == null) return client;
    try {
      var context = SslContextBuilder.forClient().trustManager(new File(CA_FILE)).build();
      return client.secure(tls -> tls.sslContext(context));
    } catch (javax.net.ssl.SSLException error) {
      throw new IllegalStateException(error);
    }
  }

  public static void main(String[] arguments) throws Exception {
    var context = SpringApplication.run(Application.class, "--server.address=" + HOST, "--server.port=0", "--spring.main.banner-mode=off");
    site = "ws://" + HOST + ":" + context.getEnvironment().getProperty("local.server.port") + "/ws";
    browsers.setTaskScheduler(new ConcurrentTaskScheduler(Executors.newSingleThreadScheduledExecutor()));
    if (arguments[0].equals("load")) load();
    var template = context.getBean(SimpMessagingTemplate.class);
    show("available", () -> take(availability));
    show("broadcast", () -> broadcast(template));
    show("user destination", SpringRelay::ask);
    show("binary", SpringRelay::binary);
    show("browser leaves without an ack", () -> leave(template));
    show("heartbeats", () -> availability.poll(8, TimeUnit.SECONDS) == null ? broadcast(template) : "lost the broker");
    context.close();
    System.exit(0);
  }

  static <T> T take(BlockingQueue<T> queue) throws InterruptedException {
    return queue.poll(WAIT_MS, TimeUnit.MILLISECONDS);
  }

  static StompSession connect() throws Exception {
    var session = browsers.connectAsync(site, new StompSessionHandlerAdapter() {}).get(WAIT_MS, TimeUnit.MILLISECONDS);
    session.setAutoReceipt(true);
    return session;
  }

  static StompHeaders headers(String destination, String name, String value) {
    var headers = new StompHeaders();
    headers.setDestination(destination);
    headers.set(name, value);
    return headers;
  }

  static StompFrameHandler handler(BiConsumer<StompHeaders, byte[]> action) {
    return new StompFrameHandler() {
      public Type getPayloadType(StompHeaders headers) {
        return byte[].class;
      }

      public void handleFrame(StompHeaders headers, Object body) {
        action.accept(headers, (byte[]) body);
      }
    };
  }

  static BlockingQueue<byte[]> subscribe(StompSession session, StompHeaders headers) throws Exception {
    var bodies = new LinkedBlockingQueue<byte[]>();
    var receipt = new CompletableFuture<Void>();
    session.subscribe(headers, handler((ignored, body) -> bodies.add(body))).addReceiptTask(() -> receipt.complete(null));
    receipt.get(WAIT_MS, TimeUnit.MILLISECONDS);
    return bodies;
  }

  static Object broadcast(SimpMessagingTemplate template) throws Exception {
    var topic = "/topic/" + NAME + ".news";
    var one = subscribe(connect(), headers(topic, "ack", "auto"));
    var other = subscribe(connect(), headers(topic, "ack", "auto"));
    template.convertAndSend(topic, "Grüße");
    return List.of(new String(take(one)), new String(take(other)));
  }

  static Object ask() throws Exception {
    var session = connect();
    var answers = subscribe(session, headers("/user/queue/answers", "auto-delete", "true"));
    session.send("/app/ask", "ping".getBytes());
    return new String(take(answers));
  }

  static Object binary() throws Exception {
    var topic = "/topic/" + NAME + ".binary";
    var bodies = subscribe(connect(), headers(topic, "ack", "auto"));
    connect().send(headers(topic, "content-type", "application/octet-stream"), allBytes(4000));
    return Arrays.equals(take(bodies), allBytes(4000));
  }

  static Object leave(SimpMessagingTemplate template) throws Exception {
    template.convertAndSend(WORK, "again");
    var first = connect();
    take(subscribe(first, headers(WORK, "ack", "client")));
    first.disconnect();
    return new String(take(subscribe(connect(), headers(WORK, "ack", "auto"))));
  }

  /** The relay reconnects its own session; a browser is closed, and must come back. */
  static void load() throws InterruptedException {
    for (int next = 0; ; Thread.sleep(200)) {
      try {
        var session = connect();
        session.subscribe(headers("/amq/queue/" + NAME + ".live", "ack", "client-individual"), handler((headers, body) -> {
          System.out.println("received: " + new String(body));
          synchronized (session) {
            session.acknowledge(headers.getAck(), true);
          }
        }));
        while (true) {
          var number = String.valueOf(next++);
          synchronized (session) {
            session.send("/exchange/amq.direct/" + NAME, number.getBytes()).addReceiptTask(() -> System.out.println("confirmed: " + number));
          }
          if (next % 10 == 0) Thread.sleep(150);
        }
      } catch (Exception error) {
        System.err.println(error);
      }
    }
  }
}
