package main

import (
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"
)

// A message waits in its queue until it is acknowledged. One that is requeued keeps its place.
type message struct {
	number       int
	holder       int    // the connection that has got it, or 0 if it is ready
	wasDelivered bool   // so it must be marked as redelivered
	readAheadBy  uint64 // a bit for each connection whose node may have set it aside
	wasAway      bool   // a channel may have given it back, after another one had read ahead past it
}

// fifoQueue is a queue that is read with basic.get. The argument of all but a publish is the connection,
// which has one channel at a time. It ends that channel with an "ack" or a "requeue" of all that it has got.
//
// The first get of a channel takes one message. Each "get-again" may also read ahead: it sets aside
// messages that are ready, until the channel ends at the latest. Other channels pass over those.
var fifoQueue = subject{
	model: porcupine.Model{
		Init: func() any { return []message(nil) },
		Step: func(state, input, _ any) (bool, any) {
			next, isRight := stepQueue(slices.Clone(state.([]message)), input.(operation))
			return isRight, next
		},
		Equal:         func(a, b any) bool { return slices.Equal(a.([]message), b.([]message)) },
		Hash:          func(state any) uint64 { return hashOf(state.([]message)) },
		DescribeState: func(state any) string { return fmt.Sprintf("%+v", state) },
	},
	steps: withoutUnseenPublishes,
	guess: withoutLostGets,
}

// withoutLostGets guesses that no get without an answer took effect, as on a node that is cut off.
// A lost connection then gives something back only if an answer has brought it a message.
func withoutLostGets(operations []operation) []operation {
	isHolding := map[int]bool{}
	var kept []operation
	for _, op := range operations {
		isNeeded := true
		switch op.Action {
		case "get", "get-again":
			isNeeded = op.isAnswered()
			isHolding[op.Argument] = isHolding[op.Argument] || op.Value != 0
		case "ack", "requeue":
			isNeeded = op.isAnswered() || isHolding[op.Argument]
			isHolding[op.Argument] = isHolding[op.Argument] && !op.isAnswered()
		}
		if isNeeded {
			kept = append(kept, op)
		}
	}
	return kept
}

// withoutUnseenPublishes decides that a publish without an answer never took effect, if nobody got its message.
// Such a message could only be in the way of other answers.
func withoutUnseenPublishes(operations []operation) []operation {
	isSeen := map[int]bool{}
	for _, op := range operations {
		isSeen[op.Value] = true
	}
	return slices.DeleteFunc(operations, func(op operation) bool {
		return op.Action == "publish" && !op.isAnswered() && !isSeen[op.Argument]
	})
}

func stepQueue(queue []message, op operation) ([]message, bool) {
	switch op.Action {
	case "publish":
		return append(queue, message{number: op.Argument}), op.mayHaveSucceeded()
	case "get", "get-again":
		return queue, get(queue, op)
	case "ack":
		queue = slices.DeleteFunc(queue, func(each message) bool { return each.holder == op.Argument })
		return endChannel(queue, op.Argument), op.mayHaveSucceeded()
	case "requeue":
		return endChannel(queue, op.Argument), op.mayHaveSucceeded()
	}
	panic(op)
}

func get(queue []message, op operation) bool {
	own := bitOf(op.Argument)
	if !op.isAnswered() {
		// The client cannot tell a message that was sent to it in vain from one that was set aside for it.
		for index := range queue {
			if each := &queue[index]; each.holder == 0 {
				isNext := each.readAheadBy&^own == 0
				each.readAheadBy |= own
				if isNext && op.Action == "get" {
					break
				}
			}
		}
		return true
	}
	if op.Result == "empty" {
		return !slices.ContainsFunc(queue, func(each message) bool { return each.isFreeFor(own) })
	}
	index := slices.IndexFunc(queue, func(each message) bool { return each.number == op.Value })
	if index < 0 || queue[index].holder != 0 {
		return false
	}
	got := &queue[index]
	if op.Result != "redelivered" && (op.Result != "ok" || got.wasDelivered) {
		return false
	}
	for _, older := range queue[:index] {
		hasReturnedSince := got.readAheadBy&own != 0 && older.wasAway
		if older.isFreeFor(own) && !hasReturnedSince {
			return false
		}
	}
	*got = message{number: got.number, holder: op.Argument, wasDelivered: true}
	for index := range queue {
		if op.Action == "get-again" && queue[index].holder == 0 {
			queue[index].readAheadBy |= own
		}
	}
	return true
}

// isFreeFor says whether the message is ready, and no other connection can have set it aside.
func (m message) isFreeFor(own uint64) bool {
	return m.holder == 0 && m.readAheadBy&^own == 0
}

func endChannel(queue []message, connection int) []message {
	for index := range queue {
		if each := &queue[index]; each.holder == connection || each.readAheadBy&bitOf(connection) != 0 {
			each.holder, each.wasAway = 0, true
			each.readAheadBy &^= bitOf(connection)
		}
	}
	return queue
}

func bitOf(connection int) uint64 {
	if connection >= 64 {
		panic("the history has too many connections")
	}
	return 1 << connection
}
