// The checker asks Porcupine whether a recorded history fits the model of its subject.
//
//	checker [-timeout 60s] HISTORY.json
//
// It prints "ok", "timeout", or "violation" with the first answer that no order explains.
// Unless the history is ok, it writes Porcupine's visualisation to HISTORY.html.
package main

import (
	"encoding/json/v2"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

var subjects = map[string]subject{
	"queues":      onReplicas(declaration),
	"exchanges":   onReplicas(declaration),
	"bindings":    onReplicas(binding),
	"exclusive":   onReplicas(exclusiveName),
	"permissions": onReplicas(permission),
	"counts":      linearizable(counter),
	"get":         fifoQueue,
	"retained":    linearizable(register),
	"offsets":     linearizable(register),
}

func main() {
	timeout := flag.Duration("timeout", time.Minute, "how long a search may take")
	flag.Parse()
	if err := checkFile(flag.Arg(0), *timeout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}

func checkFile(path string, timeout time.Duration) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var recorded history
	if err := json.Unmarshal(data, &recorded, json.RejectUnknownMembers(true)); err != nil {
		return err
	}
	chosen, isKnown := subjects[recorded.Subject]
	if !isKnown {
		return errors.New("there is no model for the subject " + recorded.Subject)
	}
	if chosen.fitsByGuess(recorded.Operations, timeout) {
		fmt.Println("ok")
		return nil
	}
	model, steps := chosen.prepare(recorded.Operations)
	result, info := porcupine.CheckOperationsVerbose(model, steps, timeout)
	switch result {
	case porcupine.Ok:
		fmt.Println("ok")
		return nil
	case porcupine.Illegal:
		fmt.Println("violation", firstUnexplained(steps, info).inFull())
	case porcupine.Unknown:
		fmt.Println("timeout")
	}
	info.AddAnnotations(recorded.annotations())
	return porcupine.VisualizePath(model, info, strings.TrimSuffix(path, ".json")+".html")
}

// firstUnexplained is the earliest answer that the longest legal order lacks.
func firstUnexplained(steps []porcupine.Operation, info porcupine.LinearizationInfo) operation {
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	var first *porcupine.Operation
	for index := range steps {
		if !slices.Contains(longest, index) && (first == nil || steps[index].Return < first.Return) {
			first = &steps[index]
		}
	}
	return first.Input.(operation)
}
