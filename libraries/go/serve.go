// Package pbft turns one function into a replicated service for pbftd. Pass the function to Serve, and test it with a Tester.
// The manual is docs/use/programs.md.
package pbft

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

const (
	protocol      = 1
	upgradeTimers = "upgrade/"
)

// Service describes a service program.
type Service struct {
	// Name is the service's name in the cluster's genesis.
	Name string
	// Version is the highest version that Execute implements. Zero means 1.
	Version uint64
	// Execute runs one call.
	Execute Execute
	// Prefetch, if set, names the keys that a call will read, so that those of many calls are fetched together.
	Prefetch func(*Call) []string
	// Upgrade, if set, is called when the cluster switches to another version, and for timers whose names begin with "upgrade/".
	Upgrade Execute
}

func (s *Service) functionFor(call *Call) Execute {
	if s.Upgrade != nil && strings.HasPrefix(call.Timer, upgradeTimers) {
		return s.Upgrade
	}
	return s.Execute
}

// Serve answers the replica that started this process, and exits when the replica does.
// From now on, standard output goes to standard error, and standard input is empty.
func Serve(service Service) {
	input, output, err := takeStreams()
	if err != nil {
		leave(err)
	}
	replica := newPipes(input, output)

	if service.Version == 0 {
		service.Version = 1
	}
	hello := map[string]any{"protocol": protocol, "service": service.Name, "version": service.Version}
	if build, err := buildDigest(); err == nil {
		hello["build"] = build
	}
	if service.Upgrade != nil {
		hello["upgrade"] = true
	}
	replica.send(map[string]any{"hello": hello})
	state := newState(replica)
	for {
		message := decodeWork(replica.receive())
		switch {
		case message.Execute != nil:
			replica.sendDone(runCalls(state, service, message.Execute, false))
		case message.Read != nil:
			replica.sendDone(runCalls(state, service, message.Read, true))
		default:
			leave(errors.New("expected execute or read"))
		}
	}
}

// pipes is the replica at the other end of standard input and output.
type pipes struct {
	// Unlike a bufio.Scanner, a Reader does not limit the length of a line.
	input   *bufio.Reader
	output  io.Writer
	encoder *json.Encoder
	// The buffer of sendDone.
	line []byte
}

func newPipes(input io.Reader, output io.Writer) *pipes {
	encoder := json.NewEncoder(output)
	encoder.SetEscapeHTML(false)
	return &pipes{input: bufio.NewReaderSize(input, 1<<16), output: output, encoder: encoder}
}

func (p *pipes) send(message any) {
	if err := p.encoder.Encode(message); err != nil {
		leave(err)
	}
}

func (p *pipes) sendDone(outcome done) {
	p.line = append(appendDone(p.line[:0], outcome), '\n')
	if _, err := p.output.Write(p.line); err != nil {
		leave(err)
	}
}

func (p *pipes) receive() string {
	line, err := p.input.ReadString('\n')
	if err != nil {
		leave(err)
	}
	return line
}

func decode(line string, message any) {
	if err := json.Unmarshal([]byte(line), message); err != nil {
		leave(err)
	}
}

func (p *pipes) values(keys []string) []optional {
	p.send(map[string][]string{"get": keys})
	return decodeValues(p.receive())
}

func (p *pipes) entries(query rangeQuery) page {
	var answer page
	p.send(map[string]rangeQuery{"range": query})
	decode(p.receive(), &answer)
	return answer
}

// leave exits instead of panicking, because the service's function could recover and continue.
func leave(cause error) {
	if errors.Is(cause, io.EOF) {
		os.Exit(0)
	}
	fmt.Fprintln(os.Stderr, "the dialogue with the replica failed:", cause)
	os.Exit(1)
}
