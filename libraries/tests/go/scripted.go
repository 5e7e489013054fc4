// The service of scripted.py, in Go.
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"pbft"
)

var (
	earlyInput  = os.Stdin
	earlyLogger = log.New(os.Stdout, "", 0)
)

func main() {
	pbft.Serve(pbft.Service{Name: "scripted", Version: 2, Execute: execute, Prefetch: prefetch, Upgrade: upgrade})
}

func upgrade(_ *pbft.State, call *pbft.Call) (string, error) {
	return "upgraded " + call.Operation, nil
}

func execute(state *pbft.State, call *pbft.Call) (string, error) {
	if call.Operation == "invalid result" {
		return "\xff", nil
	}
	var results []string
	for _, step := range strings.Split(call.Operation, ";") {
		result, err := run(state, call, strings.Split(step, " "))
		if err != nil {
			return "", err
		}
		results = append(results, result)
	}
	return strings.Join(results, ","), nil
}

func run(state *pbft.State, call *pbft.Call, words []string) (string, error) {
	switch words[0] {
	case "get", "format":
		if value, exists := state.Get(words[1]); exists {
			return value, nil
		}
		return "absent", nil
	case "set":
		state.Set(words[1], words[2])
	case "delete":
		state.Delete(words[1])
	case "range":
		var entries []string
		state.Range(words[1], words[2], func(key, value string) bool {
			entries = append(entries, key+"="+value)
			return true
		})
		return strings.Join(entries, " "), nil
	case "take":
		var first string
		state.Range("q/", "q0", func(key, _ string) bool {
			first = key
			return false
		})
		state.Delete(first)
		return first, nil
	case "fetch":
		state.Prefetch(words[1:]...)
	case "grow":
		state.Range("", "", func(key, value string) bool {
			state.Set(key+"+", value)
			return true
		})
	case "fill":
		count, _ := strconv.Atoi(words[1])
		size, _ := strconv.Atoi(words[2])
		for number := 0; number < count; number++ {
			state.Set(strconv.Itoa(number), strings.Repeat("x", size))
		}
	case "call":
		return fmt.Sprint(call.Client, " ", call.Version), nil
	case "caller":
		return strings.Join(append([]string{call.Account, call.User, call.Timer}, call.Accounts()...), "|"), nil
	case "emit":
		call.Emit(words[1], words[2])
	case "schedule":
		time, _ := strconv.ParseUint(words[2], 10, 64)
		call.Schedule(words[1], time, words[3])
	case "cancel":
		call.Cancel(words[1])
	case "time":
		return fmt.Sprint(call.Time()), nil
	case "print":
		return "", useStreams(strings.Join(words[1:], ""))
	case "typed":
		// A string of another type is a plain one after its conversion.
		return run(state, call, words[1:])
	case "copied":
		copied := *call
		return run(state, &copied, words[1:])
	case "refuse":
		return "", fmt.Errorf("wrapped: %w", pbft.Refused("no"))
	case "fail":
		return "", errors.New("local detail")
	case "abort":
		panic(nil)
	case "invalid":
		return "", useInvalidText(state, words[1])
	case "swallow":
		defer func() { _ = recover() }()
		_, _ = run(state, call, words[1:])
	}
	return "", nil
}

func useStreams(way string) (err error) {
	switch way {
	case "early":
		input, _ := io.ReadAll(earlyInput)
		earlyLogger.Println("printed" + string(input))
	case "descriptor":
		_, _ = syscall.Read(0, make([]byte, 1))
		_, err = syscall.Write(1, []byte("printed\n"))
	case "subprocess":
		command := exec.Command("sh", "-c", "cat; echo printed")
		command.Stdin, command.Stdout = os.Stdin, os.Stdout
		err = command.Run()
	default:
		input, _ := io.ReadAll(os.Stdin)
		fmt.Println("printed" + string(input))
	}
	return err
}

func useInvalidText(state *pbft.State, place string) error {
	switch place {
	case "key":
		state.Get("\xff")
	case "value":
		state.Set("key", "\xff")
	case "bound":
		state.Range("\xff", "", nil)
	case "reason":
		return pbft.Refused("\xff")
	}
	return nil
}

func prefetch(call *pbft.Call) []string {
	if call.Operation == "fail" {
		panic("no hint")
	}
	if words := strings.Split(strings.Split(call.Operation, ";")[0], " "); words[0] == "hint" {
		return words[1:]
	}
	return nil
}
