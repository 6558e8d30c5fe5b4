package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"orch/agent"
)

// watchdogCommand runs the watchdog, with orchd's connection as standard input.
func watchdogCommand(stderr io.Writer) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "watchdog", Short: "Enforce the deadlines of freezes and leases for orchd", Args: cobra.NoArgs, Hidden: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log, err := newLogger(stderr, "info", format)
			if err != nil {
				return err
			}
			// Signals that are meant for orchd, as from killall, must not end it.
			signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGTTOU)
			return agent.ServeWatchdog(context.WithoutCancel(cmd.Context()), os.Stdin, log)
		},
	}
	cmd.Flags().StringVar(&format, "log-format", "text", "Log format: text, json or journal")
	return cmd
}

// watchdogConfig starts the watchdog from this binary, even after an upgrade has replaced its file.
func watchdogConfig(logFormat string) agent.WatchdogConfig {
	cfg := agent.WatchdogConfig{
		Socket: os.Getenv("ORCHD_WATCHDOG_SOCKET"), Command: []string{"/proc/self/exe", "watchdog", "--log-format", logFormat},
	}
	for _, kv := range os.Environ() {
		if strings.HasPrefix(kv, "DOCKER_") {
			cfg.Env = append(cfg.Env, kv)
		}
	}
	return cfg
}
