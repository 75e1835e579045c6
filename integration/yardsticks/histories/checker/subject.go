package main

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// A subject has a model, and turns the recorded operations into the steps of that model.
type subject struct {
	model porcupine.Model
	steps func([]operation) []operation
	// guess, if set, leaves out those operations without an answer that probably never took effect.
	guess func([]operation) []operation
}

// fitsByGuess spares a search that grows with each operation without an answer.
// Any of those may never take effect, so a history fits if its guess does. A wrong guess decides nothing.
func (s subject) fitsByGuess(operations []operation, timeout time.Duration) bool {
	if s.guess == nil {
		return false
	}
	model, steps := s.prepare(s.guess(operations))
	return porcupine.CheckOperationsTimeout(model, steps, timeout) == porcupine.Ok
}

// ended is the state after the last answer.
type ended struct{}

// prepare returns what Porcupine checks.
//
// An operation without an answer may take effect at any time after its call, or never. So it returns
// after a last step, "end", behind which anything goes. Before that step, it is only tried where it
// changes the state. Otherwise each such operation would double the search.
func (s subject) prepare(operations []operation) (porcupine.Model, []porcupine.Operation) {
	var end int64
	for _, op := range operations {
		end = max(end, op.Call+1, op.Return+1)
	}
	isVoid := func(op operation) bool { return op.IsRead && !op.isAnswered() }
	chosen := s.steps(slices.DeleteFunc(slices.Clone(operations), isVoid))
	var steps []porcupine.Operation
	for _, op := range append(chosen, operation{Action: "end", Result: "ok", Call: end, Return: end}) {
		if !op.isAnswered() {
			op.Return = end + 1
		}
		steps = append(steps, porcupine.Operation{ClientId: op.Client, Input: op, Call: op.Call, Return: op.Return})
	}
	return withEnd(s.model), steps
}

func withEnd(inner porcupine.Model) porcupine.Model {
	hasEnded := func(state any) bool {
		_, isEnded := state.(ended)
		return isEnded
	}
	return porcupine.Model{
		Init: inner.Init,
		Step: func(state, input, _ any) (bool, any) {
			op := input.(operation)
			if hasEnded(state) || op.Action == "end" {
				return true, ended{}
			}
			isRight, next := inner.Step(state, op, nil)
			return isRight && (op.isAnswered() || !inner.Equal(state, next)), next
		},
		Equal: func(a, b any) bool {
			if hasEnded(a) || hasEnded(b) {
				return hasEnded(a) && hasEnded(b)
			}
			return inner.Equal(a, b)
		},
		Hash: func(state any) uint64 {
			if hasEnded(state) {
				return 0
			}
			return inner.Hash(state)
		},
		DescribeOperation: func(input, _ any) string { return input.(operation).String() },
		DescribeState: func(state any) string {
			if hasEnded(state) {
				return "ended"
			}
			return inner.DescribeState(state)
		},
	}
}

var seed = maphash.MakeSeed()

func hashOf[Item comparable](items []Item) uint64 {
	var hash maphash.Hash
	hash.SetSeed(seed)
	for _, item := range items {
		maphash.WriteComparable(&hash, item)
	}
	return hash.Sum64()
}
