// RabbitMQ's stream client for Go. integration/stream/clients.py describes the input and the output.
package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

const burst = 10

var (
	env *stream.Environment
	at  stream.OffsetSpecification
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func created(suffix string) string {
	name := os.Getenv("NAME") + "." + suffix
	check(env.DeclareStream(name, stream.NewStreamOptions()))
	return name
}

func numbered(number int64) message.StreamMessage {
	result := amqp.NewMessage([]byte(strconv.FormatInt(number, 10)))
	result.SetPublishingId(number)
	return result
}

func texts(all ...string) (batch []message.StreamMessage) {
	for _, text := range all {
		batch = append(batch, amqp.NewMessage([]byte(text)))
	}
	return batch
}

// publish sends each batch when the one before it is confirmed.
func publish(name string, options *stream.ProducerOptions, batches ...[]message.StreamMessage) {
	producer := must(env.NewProducer(name, options))
	confirms := producer.NotifyPublishConfirmation()
	for _, batch := range batches {
		check(producer.BatchSend(batch))
		for open := len(batch); open > 0; {
			for _, status := range <-confirms {
				check(status.GetError())
				open--
			}
		}
	}
	check(producer.Close())
}

type reader struct {
	*stream.Consumer
	inbox chan string
}

func from(start stream.OffsetSpecification) *stream.ConsumerOptions {
	return stream.NewConsumerOptions().SetOffset(start)
}

func reading(name string, options *stream.ConsumerOptions) reader {
	inbox := make(chan string, 100)
	receive := func(_ stream.ConsumerContext, each *amqp.Message) { inbox <- string(each.GetData()) }
	return reader{must(env.NewConsumer(name, receive, options)), inbox}
}

func (r reader) take(count int) string {
	var taken []string
	for range count {
		taken = append(taken, <-r.inbox)
	}
	return strings.Join(taken, " ")
}

func compressed() {
	name, codecs := created("compressed"), stream.Compression{}
	all := []stream.Compression{codecs.None(), codecs.Gzip(), codecs.Snappy(), codecs.Lz4(), codecs.Zstd()}
	for index, text := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		publish(name, stream.NewProducerOptions().SetSubEntrySize(2).SetCompression(all[index]), texts(text, text))
	}
	fmt.Println("compressed:", reading(name, from(at.First())).take(10))
}

func offsets() {
	name := created("offsets")
	publish(name, nil, texts("a", "b", "c"))
	time.Sleep(500 * time.Millisecond)
	between := time.Now().UnixMilli()
	time.Sleep(500 * time.Millisecond)
	publish(name, nil, texts("d"))
	fmt.Println("first:", reading(name, from(at.First())).take(4))
	fmt.Println("offset:", reading(name, from(at.Offset(2))).take(2))
	fmt.Println("last:", reading(name, from(at.Last())).take(1))
	fmt.Println("time:", reading(name, from(at.Timestamp(between))).take(1))
	next := reading(name, from(at.Next()).SetConsumerName("reader"))
	publish(name, nil, texts("e"))
	fmt.Println("next:", next.take(1))
	check(next.StoreCustomOffset(2))
	fmt.Println("stored offset:", must(next.QueryOffset()))
}

func deduplication() {
	name := created("named")
	for _, number := range []int64{1, 2, 2, 1, 3} {
		publish(name, stream.NewProducerOptions().SetProducerName("writer"), []message.StreamMessage{numbered(number)})
	}
	fmt.Println("deduplicated:", reading(name, from(at.First())).take(3))
}

func filters() {
	name := created("filtered")
	region := stream.NewProducerFilter(func(each message.StreamMessage) string { return string(each.GetData()[0][:2]) })
	publish(name, stream.NewProducerOptions().SetFilter(region), texts("us1", "eu2", "us3", "eu4"))
	isWanted := func(each *amqp.Message) bool { return string(each.GetData()[:2]) == "eu" }
	wanted := stream.NewConsumerFilter([]string{"eu"}, false, isWanted)
	fmt.Println("filtered:", reading(name, from(at.First()).SetFilter(wanted)).take(2))
}

func singleActiveConsumer() {
	name := created("group")
	afterStored := stream.NewSingleActiveConsumer(func(string, bool) stream.OffsetSpecification {
		stored, err := env.QueryOffset("group", name)
		if err != nil {
			return at.First()
		}
		return at.Offset(stored + 1)
	})
	member := func() reader {
		return reading(name, from(at.First()).SetConsumerName("group").SetSingleActiveConsumer(afterStored))
	}
	first, second := member(), member()
	publish(name, nil, texts("a"))
	fmt.Println("active:", first.take(1))
	check(first.StoreOffset())
	must(first.QueryOffset())
	check(first.Close())
	publish(name, nil, texts("b"))
	fmt.Println("successor:", second.take(1))
}

func superStream() {
	name, inbox := os.Getenv("NAME")+".super", make(chan [2]string, 100)
	check(env.DeclareSuperStream(name, stream.NewPartitionsOptions(3)))
	byText := stream.NewHashRoutingStrategy(func(each message.StreamMessage) string { return string(each.GetData()[0]) })
	producer := must(env.NewSuperStreamProducer(name, stream.NewSuperStreamProducerOptions(byText)))
	for number := range 30 {
		check(producer.Send(texts(strconv.Itoa(number))[0]))
	}
	receive := func(context stream.ConsumerContext, each *amqp.Message) {
		inbox <- [2]string{string(each.GetData()), context.Consumer.GetStreamName()}
	}
	must(env.NewSuperStreamConsumer(name, receive, stream.NewSuperStreamConsumerOptions().SetOffset(at.First())))
	seen, partitions := map[string]bool{}, map[string]bool{}
	for range 30 {
		each := <-inbox
		seen[each[0]], partitions[each[1]] = true, true
	}
	fmt.Printf("super stream: %d from %d partitions\n", len(seen), len(partitions))
}

// load leaves reconnecting to the library, and sends a burst again until all of it is confirmed.
func load() {
	name, answers := created("live"), make(chan *stream.ConfirmationStatus, 1000)
	receive := func(_ stream.ConsumerContext, each *amqp.Message) { fmt.Printf("received: %s\n", each.GetData()) }
	must(ha.NewReliableConsumer(env, name, from(at.First()), receive))
	options := stream.NewProducerOptions().SetProducerName("writer")
	producer := must(ha.NewReliableProducer(env, name, options, func(all []*stream.ConfirmationStatus) {
		for _, each := range all {
			answers <- each
		}
	}))
	for first := int64(1); ; first += burst {
		for confirmed := map[int64]bool{}; len(confirmed) < burst; time.Sleep(50 * time.Millisecond) {
			var batch []message.StreamMessage
			for number := first; number < first+burst; number++ {
				batch = append(batch, numbered(number))
			}
			check(producer.BatchSend(batch))
			for isWaiting := true; isWaiting && len(confirmed) < burst; {
				select {
				case status := <-answers:
					if number := status.GetPublishingId(); status.IsConfirmed() && number >= first {
						confirmed[number] = true
						fmt.Println("confirmed:", number)
					}
				case <-time.After(2 * time.Second):
					isWaiting = false
				}
			}
		}
	}
}

func main() {
	port := must(strconv.Atoi(os.Getenv("PORT")))
	env = must(stream.NewEnvironment(stream.NewEnvironmentOptions().SetHost("127.0.0.1").SetPort(port)))
	if os.Args[1] == "load" {
		load()
	}
	for _, scene := range []func(){compressed, offsets, deduplication, filters, singleActiveConsumer, superStream} {
		scene()
	}
}
