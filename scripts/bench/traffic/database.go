package main

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"orch/scripts/bench/load/arrivals"
	"orch/scripts/testkit/testcluster"
)

// django is the Compose project in apps/ that has a PostgreSQL. /page?N occupies a thread for N milliseconds.
// /orders?N and /health also query the database, on a new connection as is Django's default, or return 500.
const django = "django"

const (
	databasePollInterval = 50 * time.Millisecond
	// recoveryTime is how long the traffic goes on after the planned end of an outage.
	recoveryTime = 25 * time.Second
)

// databaseFault makes the PostgreSQL in a container unavailable for length. It need not wait that long.
type databaseFault func(ctx context.Context, container string, length time.Duration) error

// stopDatabase shuts PostgreSQL down. orch relaunches its container, in which start-db waits for the rest of length.
func stopDatabase(ctx context.Context, container string, length time.Duration) error {
	until := float64(time.Now().Add(length).UnixMilli()) / 1000
	script := fmt.Sprintf("echo %.3f >/data/away-until", until)
	if _, err := testcluster.Docker(ctx, "exec", container, "sh", "-c", script); err != nil {
		return err
	}

	_, err := testcluster.Docker(ctx, "kill", "--signal", "INT", container)
	return err
}

// freezeDatabase suspends PostgreSQL. The kernel still accepts its connections.
func freezeDatabase(ctx context.Context, container string, length time.Duration) error {
	if _, err := testcluster.Docker(ctx, "pause", container); err != nil {
		return err
	}
	arrivals.SleepUntil(ctx, time.Now(), length)

	_, err := testcluster.Docker(context.WithoutCancel(ctx), "unpause", container)
	return err
}

// interruptDatabase injects a fault, and records when the database left and returned.
func interruptDatabase(fault databaseFault, length time.Duration) action {
	return func(ctx context.Context, t *trial) error {
		rows, err := t.currentRows(ctx, t.databaseService())
		if err != nil {
			return err
		}
		if len(rows) != 1 {
			return fmt.Errorf("expected one container of the database, got %+v", rows)
		}
		container, err := testcluster.ContainerID(ctx, rows[0])
		if err != nil {
			return err
		}

		arrivals.SleepUntil(ctx, t.start, leadTime)
		t.outage.from = time.Since(t.start)
		if err := fault(ctx, container, length); err != nil {
			return err
		}

		arrivals.SleepUntil(ctx, t.start, t.outage.from+length)
		if err := waitForDatabase(ctx, rows[0].Addr); err != nil {
			t.addNote("the database had not returned when the traffic ended")
		}
		t.outage.to = time.Since(t.start)
		return nil
	}
}

// waitForDatabase logs in at the container's own address, so that the time orch takes to notice counts against orch.
func waitForDatabase(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTime)
	defer cancel()

	return testcluster.PollEvery(ctx, databasePollInterval, func() error {
		conn, err := pgconn.Connect(ctx, "postgres://postgres@"+addr+"/postgres?sslmode=disable")
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	})
}

func (t *trial) databaseService() string { return t.service() + "-db" }
