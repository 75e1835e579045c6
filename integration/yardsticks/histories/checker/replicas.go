package main

import (
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"
)

const (
	nodesMax   = 5
	clientsMax = 20
)

// replicas is the state of one value of the metadata, which each node reads from its own replica.
//
// All changes have one order. Each node goes through their results in that order, and never back.
// A change is answered only when every node has reached it. Until then, one node may show it and another not.
// That is the only difference from a linearizable value.
type replicas struct {
	versions []int         // oldest first; the last is the result of the newest change
	reached  [nodesMax]int // by node: an index of versions, behind which it cannot be
	requests [clientsMax]request
}

// A request is an operation between its two steps.
type request struct {
	isExplained bool
	version     int        // the index of the version that explains its answer
	question    *operation // while no version explains it
}

// onReplicas checks a rule against replicas. An operation with an answer has two steps.
// The first is a change, or a question that any version since its call may answer. The second is the answer.
func onReplicas(step rule) subject {
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{&replicas{versions: []int{0}}} },
		Step: func(state, input, _ any) []any {
			before, op := *state.(*replicas), input.(operation)
			switch {
			case op.isSecondStep:
				return before.afterAnswer(op)
			case isQuestion(op):
				return []any{before.afterQuestion(step, op)}
			default:
				return before.afterChange(step, op)
			}
		},
		Equal: func(first, second any) bool {
			a, b := first.(*replicas), second.(*replicas)
			return a.reached == b.reached && slices.Equal(a.versions, b.versions) && a.requests == b.requests
		},
		Hash: func(state any) uint64 {
			r := state.(*replicas)
			numbers := slices.Concat(r.versions, r.reached[:])
			for client := range r.requests {
				numbers = append(numbers, r.requests[client].version)
			}
			return hashOf(numbers)
		},
		DescribeState: func(state any) string {
			return fmt.Sprintf("versions %v, nodes at %v", state.(*replicas).versions, state.(*replicas).reached)
		},
	}
	return subject{model: model.ToModel(), steps: inTwoSteps}
}

// isQuestion holds for a read, and for a change that was refused.
func isQuestion(op operation) bool {
	return op.IsRead || !op.mayHaveSucceeded()
}

// inTwoSteps gives questions and answers a fixed instant, so that Porcupine searches only the order of the changes.
func inTwoSteps(operations []operation) []operation {
	var steps []operation
	for _, op := range operations {
		first, second := op, op
		first.whole, second.whole = &op, &op
		if isQuestion(op) {
			first.Return = op.Call
		}
		steps = append(steps, first)
		if op.isAnswered() {
			second.isSecondStep, second.Call = true, op.Return
			steps = append(steps, second)
		}
	}
	return steps
}

// afterQuestion takes the oldest version that explains the answer, which leaves the most room for later answers.
func (r replicas) afterQuestion(step rule, op operation) *replicas {
	r.requests[op.Client] = request{question: op.whole}
	for index := r.reached[op.Node]; index < len(r.versions); index++ {
		if explains(r.versions[index], step, op) {
			r.requests[op.Client] = request{isExplained: true, version: index}
			break
		}
	}
	return &r
}

func explains(version int, step rule, op operation) bool {
	next, isRight := step(version, op)
	return isRight && next == version
}

// afterChange has two outcomes: the node's own replica shows that there is nothing to do, or there is a new version.
func (r replicas) afterChange(step rule, op operation) []any {
	var states []any
	if idle := r.afterQuestion(step, op); op.isAnswered() && idle.requests[op.Client].isExplained {
		states = append(states, idle)
	}
	newest := r.versions[len(r.versions)-1]
	next, isRight := step(newest, op)
	if !isRight || next == newest {
		return states
	}
	made := request{isExplained: true, version: len(r.versions)}
	r.versions = append(slices.Clone(r.versions), next)
	if op.isAnswered() {
		r.requests[op.Client] = made
	}
	for client := range r.requests {
		if question := r.requests[client].question; question != nil && explains(next, step, *question) {
			r.requests[client] = made
		}
	}
	return append(states, &r)
}

// afterAnswer moves the client's node up to the version of the answer. The answer to a change moves all nodes.
func (r replicas) afterAnswer(op operation) []any {
	answered := r.requests[op.Client]
	if !answered.isExplained {
		return nil
	}
	r.requests[op.Client] = request{}
	for node := range r.reached {
		if node == op.Node || !isQuestion(op) {
			r.reached[node] = max(r.reached[node], answered.version)
		}
	}
	// The versions that all nodes have left behind are forgotten, so that equal futures have equal states.
	oldest := slices.Min(r.reached[:])
	r.versions = r.versions[oldest:]
	for node := range r.reached {
		r.reached[node] -= oldest
	}
	for client := range r.requests {
		r.requests[client].version = max(r.requests[client].version-oldest, 0)
	}
	return []any{&r}
}
