// Package beside is the former name of package handover.
//
// Deprecated: Use orch/agent/handover.
package beside

import (
	"context"
	"net"
	"os"
	"time"

	"orch/agent/handover"
)

// Deprecated: Use [handover.Spawn].
func Begin(ctx context.Context) error { return handover.Spawn(ctx) }

// Deprecated: Use [handover.FindSpawner].
func Begun() (ready func(), ok bool) {
	spawner := handover.FindSpawner()
	return spawner.ReportReady, spawner != nil
}

// Deprecated: Use [handover.AllowReexec].
func Lasting(file string) string { return handover.AllowReexec(file) }

// Deprecated: Use [handover.CanReexec].
func Lasts() bool { return handover.CanReexec() }

// Deprecated: Use [handover.Reexec].
func Again() error { return handover.Reexec() }

// Deprecated: Use [handover.WaitForParent].
func Await() { handover.WaitForParent() }

// Deprecated: Use [handover.Conn].
type Line struct{ conn *handover.Conn }

// Deprecated: Use [handover.NewConn].
func NewLine(conn *net.UnixConn) *Line { return &Line{handover.NewConn(conn)} }

// Deprecated: Use [handover.Dial].
func Dial(path string) (*Line, error) {
	conn, err := handover.Dial(path)
	if err != nil {
		return nil, err
	}
	return &Line{conn}, nil
}

// Deprecated: Use [handover.Conn.Send].
func (l *Line) Say(message any) error { return l.conn.Send(message) }

// Deprecated: Use [handover.Conn.Receive].
func (l *Line) Hear(message any, deadline time.Time) error { return l.conn.Receive(message, deadline) }

// Deprecated: Use [handover.Conn.CloseWrite].
func (l *Line) HangUp() error { return l.conn.CloseWrite() }

// Deprecated: Use [handover.Conn.Close].
func (l *Line) Close() error { return l.conn.Close() }

// Deprecated: Use [handover.Conn.SendGreeting].
func (l *Line) Greet(message any, files []*os.File) error { return l.conn.SendGreeting(message, files) }

// Deprecated: Use [handover.Conn.ReceiveGreeting].
func (l *Line) Greeted(message any) (fds []int, err error) { return l.conn.ReceiveGreeting(message) }
