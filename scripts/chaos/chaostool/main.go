// Command chaostool is what chaos runs on the machines of a lab: a client that makes requests, an eye on a
// node, an operator that changes a service again and again, and more load than is good. The first
// three print a line of JSON for what they saw (package observed). Each ends with its standard input.
// A slow network and a program that takes a port run as services, until they are stopped.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
)

func main() {
	if err := run(context.Background(), os.Args[1:], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "chaostool:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) error {
	switch {
	case len(args) == 3 && args[0] == "delay":
		return delayPackets(ctx, args[1], args[2], stdout)
	case len(args) == 2 && args[0] == "squat":
		return occupyPort(ctx, args[1])
	case len(args) == 2 && args[0] == "compact":
		return compactRaftDB(args[1])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	commands := make(chan string)
	go func() {
		defer cancel()
		for in := bufio.NewScanner(stdin); in.Scan(); {
			select {
			case commands <- in.Text():
			case <-ctx.Done():
			}
		}
	}()
	emit := newEmitter(stdout)
	switch {
	case len(args) == 2 && args[0] == "visit":
		return runClients(ctx, args[1], commands, emit)
	case len(args) == 1 && args[0] == "watch":
		return watchNode(ctx, emit)
	case len(args) == 2 && args[0] == "write":
		return runWriter(ctx, args[1], emit)
	case len(args) == 4 && args[0] == "flood":
		duration, err := time.ParseDuration(args[3])
		if err != nil {
			return err
		}
		return runFlood(ctx, strings.Split(args[1], ","), args[2], duration)
	case len(args) == 5 && args[0] == "press":
		l, ok := stressLoads[args[1]]
		if !ok {
			return fmt.Errorf("load %q: choose requests, idle or slow", args[1])
		}
		duration, err := time.ParseDuration(args[4])
		if err != nil {
			return err
		}
		return l.run(ctx, args[2], args[3], duration)
	}
	return errors.New("usage: chaostool visit HOST | watch | write NAME | press LOAD ADDR HOST DURATION | flood ADDRS HOST DURATION | delay MEAN JITTER | squat ADDR | compact FILE")
}

// newEmitter prints values from several goroutines, a line each.
func newEmitter(w io.Writer) func(any) {
	var mu sync.Mutex
	out := json.NewEncoder(w)
	return func(v any) {
		mu.Lock()
		defer mu.Unlock()
		out.Encode(v) // who does not listen any more has closed standard input too
	}
}
