// RabbitMQ's stream client for Java. integration/stream/clients.py describes the input and the output.
import com.rabbitmq.stream.*;
import com.rabbitmq.stream.compression.Compression;
import java.util.*;
import java.util.concurrent.*;

public class StreamClient {
  static final String NAME = System.getenv("NAME");
  static final int BURST = 10;
  static final int PARTITIONS = 4;
  static final int MEMBERS = 3;
  static final Environment ENV = connect();

  static Environment connect() {
    return Environment.builder().host("127.0.0.1").port(Integer.parseInt(System.getenv("PORT"))).build();
  }

  record Reader(Consumer consumer, BlockingQueue<String> inbox) {
    String take(int count) throws Exception {
      var taken = new StringJoiner(" ");
      for (int i = 0; i < count; i++) taken.add(inbox.take());
      return taken.toString();
    }
  }

  static String textOf(Message message) {
    return new String(message.getBodyAsBinary());
  }

  static String created(String suffix) {
    ENV.streamCreator().stream(NAME + "." + suffix).create();
    return NAME + "." + suffix;
  }

  static ProducerBuilder to(String stream) {
    return ENV.producerBuilder().stream(stream);
  }

  static ConsumerBuilder from(String stream, OffsetSpecification start) {
    return ENV.consumerBuilder().stream(stream).offset(start);
  }

  static CompletableFuture<Boolean> send(Producer producer, MessageBuilder message, Object text) {
    var answer = new CompletableFuture<Boolean>();
    producer.send(message.addData(text.toString().getBytes()).build(), status -> answer.complete(status.isConfirmed()));
    return answer;
  }

  static CompletableFuture<Boolean> sendNumber(Producer producer, long number) {
    return send(producer, producer.messageBuilder().publishingId(number), number);
  }

  static void publish(ProducerBuilder builder, String... texts) {
    try (var producer = builder.build()) {
      var answers = Arrays.stream(texts).map(text -> send(producer, producer.messageBuilder(), text)).toList();
      if (!answers.stream().allMatch(CompletableFuture::join)) throw new IllegalStateException("not confirmed");
    }
  }

  static Reader reading(ConsumerBuilder builder) {
    var inbox = new LinkedBlockingQueue<String>();
    return new Reader(builder.messageHandler((context, message) -> inbox.add(textOf(message))).build(), inbox);
  }

  static void compressed() throws Exception {
    var stream = created("compressed");
    for (var name : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
      publish(to(stream).subEntrySize(2).compression(Compression.valueOf(name.toUpperCase(Locale.ROOT))), name, name);
    }
    System.out.println("compressed: " + reading(from(stream, OffsetSpecification.first())).take(10));
  }

  static void offsets() throws Exception {
    var stream = created("offsets");
    publish(to(stream), "a", "b", "c");
    Thread.sleep(500);
    long between = System.currentTimeMillis();
    Thread.sleep(500);
    publish(to(stream), "d");
    System.out.println("first: " + reading(from(stream, OffsetSpecification.first())).take(4));
    System.out.println("offset: " + reading(from(stream, OffsetSpecification.offset(2))).take(2));
    System.out.println("last: " + reading(from(stream, OffsetSpecification.last())).take(1));
    System.out.println("time: " + reading(from(stream, OffsetSpecification.timestamp(between))).take(1));
    var next = reading(from(stream, OffsetSpecification.next()).name("reader").manualTrackingStrategy().builder());
    publish(to(stream), "e");
    System.out.println("next: " + next.take(1));
    next.consumer.store(2);
    System.out.println("stored offset: " + next.consumer.storedOffset());
  }

  static void deduplication() throws Exception {
    var stream = created("named");
    try (var producer = to(stream).name("writer").build()) {
      for (long number : new long[] {1, 2, 2, 1, 3}) sendNumber(producer, number).join();
    }
    System.out.println("deduplicated: " + reading(from(stream, OffsetSpecification.first())).take(3));
  }

  static void filters() throws Exception {
    var stream = created("filtered");
    publish(to(stream).filterValue(message -> textOf(message).substring(0, 2)), "us1", "eu2", "us3", "eu4");
    var wanted = from(stream, OffsetSpecification.first()).filter().values("eu");
    System.out.println("filtered: " + reading(wanted.postFilter(each -> textOf(each).startsWith("eu")).builder()).take(2));
  }

  /** The library stores the offset of a named consumer when it is closed, and its successor begins after that. */
  static void singleActiveConsumer() throws Exception {
    var stream = created("group");
    var first = reading(from(stream, OffsetSpecification.first()).name("group").singleActiveConsumer());
    var second = reading(from(stream, OffsetSpecification.first()).name("group").singleActiveConsumer());
    publish(to(stream), "a", "a");
    System.out.println("active: " + first.take(1));
    first.take(1);
    Thread.sleep(100); // the library notes the offset after the handler has returned
    first.consumer.close();
    publish(to(stream), "b");
    System.out.println("successor: " + second.take(1));
  }

  static void superStream() throws Exception {
    var name = NAME + ".super";
    ENV.streamCreator().name(name).superStream().partitions(3).creator().create();
    var texts = new String[30];
    Arrays.setAll(texts, Integer::toString);
    publish(ENV.producerBuilder().superStream(name).routing(StreamClient::textOf).producerBuilder(), texts);
    var seen = new ConcurrentHashMap<String, String>();
    var open = new CountDownLatch(30);
    var group = ENV.consumerBuilder().superStream(name).name("group").singleActiveConsumer();
    group.offset(OffsetSpecification.first()).messageHandler((context, message) -> {
      seen.put(textOf(message), context.stream());
      open.countDown();
    }).build();
    open.await();
    System.out.printf("super stream: %d from %d partitions%n", seen.size(), Set.copyOf(seen.values()).size());
  }

  static void printReceived(MessageHandler.Context context, Message message) {
    System.out.println("received: " + textOf(message));
  }

  static void load() throws Exception {
    var stream = created("live");
    from(stream, OffsetSpecification.first()).messageHandler(StreamClient::printReceived).build();
    publishForEver(to(stream));
  }

  /** Each member has an environment, and so connections, of its own. */
  static void group() throws Exception {
    var name = NAME + ".live";
    ENV.streamCreator().name(name).superStream().partitions(PARTITIONS).creator().create();
    for (int i = 0; i < MEMBERS; i++) {
      var member = connect().consumerBuilder().superStream(name).name("group").singleActiveConsumer();
      member.autoTrackingStrategy().messageCountBeforeStorage(BURST);
      member.offset(OffsetSpecification.first()).messageHandler(StreamClient::printReceived).build();
    }
    publishForEver(ENV.producerBuilder().superStream(name).routing(StreamClient::textOf).producerBuilder());
  }

  /** Leaves reconnecting to the library, and sends a burst again until all of it is confirmed. */
  static void publishForEver(ProducerBuilder builder) throws Exception {
    var producer = builder.name("writer").build();
    for (long first = 1; ; Thread.sleep(50)) {
      var answers = new ArrayList<CompletableFuture<Boolean>>();
      for (int i = 0; i < BURST; i++) {
        answers.add(sendNumber(producer, first + i));
        // While it reconnects, a send fails at once. After a later id, its resend would count as a duplicate.
        if (!answers.get(i).getNow(true)) break;
      }
      if (answers.stream().allMatch(CompletableFuture::join)) {
        for (int i = 0; i < BURST; i++) System.out.println("confirmed: " + first++);
      }
    }
  }

  public static void main(String[] arguments) {
    try (ENV) {
      if (arguments[0].equals("load")) load();
      if (arguments[0].equals("group")) group();
      compressed();
      offsets();
      deduplication();
      filters();
      singleActiveConsumer();
      superStream();
    } catch (Exception error) {
      error.printStackTrace();
    }
    System.exit(0);
  }
}
