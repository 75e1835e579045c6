package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

// Each line of a history is "NODE CALL RETURN ACTION ARGUMENT RESULT VALUE". The result "?" is no answer.
var cases = []struct {
	name, subject string
	fits          bool
	history       string
}{
	{"an answered binding holds on another node", "bindings", false, `
		1 0 1 bind 0 ok
		2 2 3 publish 0 returned`},
	{"nodes may differ while a change waits for its answer", "bindings", true, `
		1 0 9 bind 0 ok
		2 1 2 publish 0 routed
		3 3 4 publish 0 returned`},
	{"a node never goes back", "bindings", false, `
		1 0 9 bind 0 ok
		2 1 2 publish 0 routed
		2 3 4 publish 0 returned`},
	{"a change is not seen before its call", "bindings", false, `
		2 0 1 publish 0 routed
		1 2 3 bind 0 ok`},
	{"the answer to a change that had nothing to do holds on all nodes too", "bindings", false, `
		1 0 9 bind 0 ok
		2 1 2 bind 0 ok
		3 3 4 publish 0 returned`},
	{"all nodes agree on the order of two changes", "bindings", false, `
		1 0 2 bind 0 ok
		2 1 3 unbind 0 ok
		1 4 5 publish 0 routed
		2 4 5 publish 0 returned`},
	{"a change without an answer may come late", "bindings", true, `
		1 0 0 bind 0 ?
		2 1 2 unbind 0 ok
		2 3 4 publish 0 returned
		2 5 6 publish 0 routed`},
	{"a change without an answer comes at most once", "bindings", false, `
		1 0 0 bind 0 ?
		2 1 2 publish 0 routed
		2 3 4 unbind 0 ok
		2 5 6 publish 0 routed`},
	{"of two different declarations one is refused", "queues", true, `
		1 0 2 declare 1 ok
		2 1 3 declare 2 406`},
	{"two different declarations do not both succeed", "queues", false, `
		1 0 2 declare 1 ok
		2 1 3 declare 2 ok`},
	{"a deleted exchange is gone", "exchanges", false, `
		1 0 1 declare 1 ok
		1 2 3 delete 0 ok
		2 4 5 inspect 0 found`},
	{"a name has one owner", "exclusive", false, `
		1 0 2 declare 1 ok
		2 1 3 declare 2 ok`},
	{"a lost connection frees its name", "exclusive", true, `
		1 0 1 declare 1 ok
		1 0 0 disconnect 1 ?
		2 2 3 declare 2 405
		2 4 5 declare 2 ok`},
	{"a deleted name is free", "exclusive", false, `
		1 0 1 declare 1 ok
		1 2 3 delete 1 ok
		2 4 5 declare 2 405`},
	{"a withdrawn permission is gone", "permissions", false, `
		1 0 1 permit 1 ok
		1 2 3 permit 2 ok
		2 4 5 publish 1 allowed`},
	{"a count has every confirmed message", "counts", false, `
		1 0 1 publish 0 ok
		2 2 3 count 0 ok 0`},
	{"a count does not go back on another node", "counts", false, `
		1 0 9 publish 0 ok
		2 1 2 count 0 ok 1
		3 3 4 count 0 ok 0`},
	{"a publish without an answer may count", "counts", true, `
		1 0 0 publish 0 ?
		2 1 2 count 0 ok 0
		2 3 4 purge 0 ok 1`},
	{"a get finds a confirmed message", "get", false, `
		1 0 1 publish 1 ok
		2 2 3 get 1 empty`},
	{"a get finds the oldest message", "get", false, `
		1 0 1 publish 1 ok
		1 2 3 publish 2 ok
		2 4 5 get 1 ok 2`},
	{"an acknowledged message stays away", "get", false, `
		1 0 1 publish 1 ok
		1 2 3 get 1 ok 1
		1 4 5 ack 1 ok
		2 6 7 get 2 redelivered 1`},
	{"a lost connection gives its message back", "get", true, `
		1 0 1 publish 1 ok
		1 2 3 get 1 ok 1
		1 2 0 requeue 1 ?
		2 4 5 get 2 empty
		2 6 7 get 2 redelivered 1`},
	{"a message that comes again is marked", "get", false, `
		1 0 1 publish 1 ok
		1 2 3 get 1 ok 1
		1 2 0 requeue 1 ?
		2 6 7 get 2 ok 1`},
	{"a get without an answer may have taken a message", "get", true, `
		1 0 1 publish 1 ok
		1 2 0 get 1 ?
		2 4 5 get 2 empty`},
	{"a first get sets nothing aside", "get", false, `
		1 0 1 publish 1 ok
		1 2 3 publish 2 ok
		1 4 5 get 1 ok 1
		2 6 7 get 2 empty`},
	{"a further get may set messages aside", "get", true, threeMessagesAndTwoGets + `
		2 10 11 get 2 empty`},
	{"the end of a channel ends its read-ahead", "get", false, threeMessagesAndTwoGets + `
		1 10 11 ack 1 ok
		2 12 13 get 2 empty`},
	{"an acknowledged retained message is stored", "retained", false, `
		1 0 1 store 1 ok
		1 2 3 store 2 ok
		2 4 5 read 0 ok 1`},
	{"a message that came live says nothing of the store", "retained", true, `
		1 0 9 store 1 ok
		2 1 2 store 2 ok
		2 3 4 read 0 ok 2
		3 5 6 read 0 live 1`},
	{"an offset that one node has shown holds on all", "offsets", false, `
		1 0 0 store 1 ?
		2 1 2 read 0 ok 1
		3 3 4 read 0 ok 0`},
}

const threeMessagesAndTwoGets = `
	1 0 1 publish 1 ok
	1 2 3 publish 2 ok
	1 4 5 publish 3 ok
	1 6 7 get 1 ok 1
	1 8 9 get-again 1 ok 2`

func TestModels(t *testing.T) {
	for _, each := range cases {
		t.Run(each.name, func(t *testing.T) {
			chosen, operations := subjects[each.subject], parse(t, each.subject, each.history)
			if fits := porcupine.CheckOperations(chosen.prepare(operations)); fits != each.fits {
				t.Errorf("the history fits: %v, want %v", fits, each.fits)
			}
			if !each.fits && chosen.fitsByGuess(operations, 0) {
				t.Error("the guess fits")
			}
		})
	}
}

func TestGuessKeepsAnswersAndWhatGivesMessagesBack(t *testing.T) {
	operations := parse(t, "get", `
		1 0 1 publish 1 ok
		1 2 3 get 1 ok 1
		1 4 0 get-again 1 ?
		1 2 0 requeue 1 ?
		1 5 0 get 2 ?
		1 2 0 requeue 2 ?
		2 6 7 get 3 redelivered 1
		2 8 9 ack 3 ok
		2 10 0 get 3 ?
		2 8 0 requeue 3 ?`)
	want := []operation{operations[0], operations[1], operations[3], operations[6], operations[7]}
	if got := withoutLostGets(operations); !slices.Equal(got, want) {
		t.Error(got)
	}
	if !fifoQueue.fitsByGuess(operations, 0) {
		t.Error("the guess does not fit")
	}
}

func TestViolationNamesTheWrongAnswer(t *testing.T) {
	model, steps := subjects["counts"].prepare(parse(t, "counts", `
		1 0 1 publish 0 ok
		2 2 3 count 0 ok 1
		3 4 5 count 0 ok 2
		2 6 7 count 0 ok 1`))
	_, info := porcupine.CheckOperationsVerbose(model, steps, 0)
	if got := firstUnexplained(steps, info).String(); got != "count(0) at n3 -> ok 2" {
		t.Error(got)
	}
}

func parse(t *testing.T, subject, text string) []operation {
	var operations []operation
	for line := range strings.Lines(strings.TrimSpace(text)) {
		var op operation
		fields := []any{&op.Node, &op.Call, &op.Return, &op.Action, &op.Argument, &op.Result, &op.Value}
		if _, err := fmt.Sscan(line+" 0", fields...); err != nil {
			t.Fatal(line, err)
		}
		op.Node--
		op.Client = op.Node
		op.Result = strings.TrimSuffix(op.Result, "?")
		switch op.Action {
		case "inspect", "count", "read":
			op.IsRead = true
		case "publish":
			op.IsRead = subject != "counts" && subject != "get"
		}
		operations = append(operations, op)
	}
	return operations
}
