// Command chaostool is the helper that package chaos runs on the machines of a lab.
//
// The subcommand "visit" sends requests, "watch" samples a node, and "write" updates a service
// repeatedly. "status", "dashboard" and "webhook" follow what the cluster tells its users.
// These six print their observations as JSON lines (see package observed). "press"
// and "flood" generate heavy load. All eight exit when standard input is closed. "delay" slows the
// network and "squat" occupies a port; both run as services until they are stopped. "compact"
// shrinks a raft.db.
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
	case len(args) == 1 && args[0] == "status":
		return watchStatus(ctx, emit)
	case len(args) == 1 && args[0] == "dashboard":
		return watchDashboard(ctx, emit)
	case len(args) == 1 && args[0] == "webhook":
		return receiveNotifications(ctx, emit)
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
			return fmt.Errorf("unknown load %q: expected requests, idle or slow", args[1])
		}
		duration, err := time.ParseDuration(args[4])
		if err != nil {
			return err
		}
		return l.run(ctx, args[2], args[3], duration)
	}
	return errors.New("usage: chaostool visit HOST | watch | status | dashboard | webhook | write NAME | " +
		"press LOAD ADDR HOST DURATION | flood ADDRS HOST DURATION | delay MEAN JITTER | squat ADDR | compact FILE")
}

// newEmitter returns a function that prints a value as a JSON line. It is safe for concurrent use.
func newEmitter(w io.Writer) func(any) {
	var mu sync.Mutex
	out := json.NewEncoder(w)
	return func(v any) {
		mu.Lock()
		defer mu.Unlock()
		out.Encode(v) // a reader that has gone away has also closed standard input
	}
}
