// go-amqp. integration/libraries/runner.py describes the input and the output.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
)

var (
	name   = os.Getenv("NAME")
	ports  = strings.Split(os.Getenv("PORTS"), ",")
	work   = "/queues/" + name + ".work"
	ctx    = context.Background()
	opened []*amqp.Conn
)

func main() {
	for attempt, next := 0, 0; os.Args[1] == "load"; attempt++ {
		// The library does not reconnect by itself.
		fmt.Fprintln(os.Stderr, try(func() any { return load(attempt, &next) }))
		time.Sleep(100 * time.Millisecond)
	}
	play("sections", sections)
	play("large", large)
	play("outcomes", outcomes)
	play("refusals", refusals)
	play("idle receiver", idleReceiver)
	play("request", request)
	play("missing queue", missingQueue)
	play("heartbeats", heartbeats)
	if os.Getenv("TLS_PORT") != "" {
		play("tls", secure)
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// try returns the action's result or its error, and closes its connections.
func try(action func() any) (result any) {
	defer func() {
		if err := recover(); err != nil {
			result = err
		}
		for _, connection := range opened {
			connection.Close()
		}
		opened = nil
	}()
	return action()
}

func play(title string, scene func(out, in *amqp.Session) any) {
	var cancel func()
	ctx, cancel = context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	fmt.Printf("%s: %v\n", title, try(func() any {
		out, in := connect(url(0), amqp.ConnOptions{}), connect(url(2), amqp.ConnOptions{})
		defer out.Close(ctx)
		defer in.Close(ctx)
		return scene(out, in)
	}))
}

func url(node int) string {
	return "amqp://127.0.0.1:" + ports[node%len(ports)]
}

func connect(url string, options amqp.ConnOptions) *amqp.Session {
	options.SASLType = amqp.SASLTypePlain("guest", "guest")
	connection := must(amqp.Dial(ctx, url, &options))
	opened = append(opened, connection)
	return must(connection.NewSession(ctx, nil))
}

func send(session *amqp.Session, address string, message *amqp.Message) {
	check(must(session.NewSender(ctx, address, nil)).Send(ctx, message, nil))
}

func take(receiver *amqp.Receiver) *amqp.Message {
	message := must(receiver.Receive(ctx, nil))
	check(receiver.AcceptMessage(ctx, message))
	return message
}

func echo(out, in *amqp.Session, message *amqp.Message) *amqp.Message {
	send(out, work, message)
	return take(must(in.NewReceiver(ctx, work, nil)))
}

func hello(out, in *amqp.Session) any {
	return echo(out, in, &amqp.Message{Value: "hello"}).Value
}

func sections(out, in *amqp.Session) any {
	sent := &amqp.Message{
		Annotations:           amqp.Annotations{"x-opt-list": []int32{1, 2000}},
		Properties:            &amqp.MessageProperties{MessageID: []byte{0, 255}, CorrelationID: amqp.UUID{1}},
		ApplicationProperties: map[string]any{"large": uint64(1 << 63), "small": int8(-1)},
		Data:                  [][]byte{{1}, {2, 3}},
		Footer:                amqp.Annotations{"x-opt-sum": uint32(6)},
	}
	parts := func(m *amqp.Message) []any {
		return []any{m.Annotations["x-opt-list"], m.Properties, m.ApplicationProperties, m.Data, m.Footer}
	}
	return reflect.DeepEqual(parts(sent), parts(echo(out, in, sent)))
}

func large(out, in *amqp.Session) any {
	body := bytes.Repeat([]byte{0, 128, 255}, 1<<20)
	return bytes.Equal(echo(out, in, amqp.NewMessage(body)).GetData(), body)
}

func outcomes(out, in *amqp.Session) any {
	send(out, work, &amqp.Message{Value: "dead letter"})
	receiver := must(in.NewReceiver(ctx, work, nil))
	var counts []uint32
	next := func() *amqp.Message {
		message := must(receiver.Receive(ctx, nil))
		counts = append(counts, message.Header.DeliveryCount)
		return message
	}
	check(receiver.ReleaseMessage(ctx, next()))
	check(receiver.ModifyMessage(ctx, next(), &amqp.ModifyMessageOptions{DeliveryFailed: true}))
	check(receiver.RejectMessage(ctx, next(), &amqp.Error{Condition: "app:unreadable"}))
	return []any{counts, take(must(in.NewReceiver(ctx, "/queues/"+name+".dead", nil))).Value}
}

func refusals(out, _ *amqp.Session) any {
	var states []string
	for _, address := range []string{"/queues/" + name + ".full", "/exchanges/amq.direct/" + name + ".nobody"} {
		receipt := must(must(out.NewSender(ctx, address, nil)).SendWithReceipt(ctx, &amqp.Message{Value: ""}, nil))
		states = append(states, fmt.Sprintf("%T", must(receipt.Wait(ctx))))
	}
	return states
}

// A receiver that has used its credit must leave the other messages to a second one.
func idleReceiver(out, in *amqp.Session) any {
	for number := range 20 {
		send(out, work, &amqp.Message{Value: number})
	}
	idle := must(in.NewReceiver(ctx, work, &amqp.ReceiverOptions{Credit: -1}))
	check(idle.IssueCredit(1))
	seen := map[any]bool{take(idle).Value: true}
	busy := must(out.NewReceiver(ctx, work, nil))
	for range 19 {
		seen[take(busy).Value] = true
	}
	return len(seen)
}

func request(client, server *amqp.Session) any {
	replies := must(client.NewReceiver(ctx, "", &amqp.ReceiverOptions{
		DynamicAddress: true, SourceExpiryPolicy: amqp.ExpiryPolicyLinkDetach, SourceCapabilities: []string{"temporary-queue"},
	}))
	address := replies.Address()
	asked := echo(client, server, &amqp.Message{Value: "ping", Properties: &amqp.MessageProperties{ReplyTo: &address}})
	send(server, *asked.Properties.ReplyTo, &amqp.Message{Value: fmt.Sprint(asked.Value, " pong")})
	return take(replies).Value
}

func missingQueue(out, in *amqp.Session) any {
	_, err := in.NewReceiver(ctx, "/queues/"+name+".missing", nil)
	var refusal *amqp.Error
	if !errors.As(err, &refusal) {
		return err
	}
	return []any{refusal.Condition, hello(out, in)}
}

func heartbeats(_, in *amqp.Session) any {
	out := connect(url(0), amqp.ConnOptions{IdleTimeout: 4 * time.Second})
	time.Sleep(6 * time.Second)
	return hello(out, in)
}

func secure(_, in *amqp.Session) any {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("CA_FILE"))))
	options := amqp.ConnOptions{TLSConfig: &tls.Config{RootCAs: roots}}
	return hello(connect("amqps://127.0.0.1:"+os.Getenv("TLS_PORT"), options), in)
}

func load(node int, next *int) any {
	session := connect(url(node), amqp.ConnOptions{})
	sender := must(session.NewSender(ctx, "/exchanges/amq.direct/"+name, nil))
	receiver := must(session.NewReceiver(ctx, "/queues/"+name+".live", &amqp.ReceiverOptions{Credit: 200}))
	go func() {
		for message, err := receiver.Receive(ctx, nil); err == nil; message, err = receiver.Receive(ctx, nil) {
			fmt.Printf("received: %s\n", message.GetData())
			receiver.AcceptMessage(ctx, message)
		}
	}()
	for ticks := time.Tick(150 * time.Millisecond); ; <-ticks {
		receipts := map[int]amqp.SendReceipt{}
		for range 20 {
			*next++
			receipts[*next] = must(sender.SendWithReceipt(ctx, amqp.NewMessage([]byte(strconv.Itoa(*next))), nil))
		}
		for number, receipt := range receipts {
			if _, isAccepted := must(receipt.Wait(ctx)).(*amqp.StateAccepted); isAccepted {
				fmt.Println("confirmed:", number)
			}
		}
	}
}
