package main

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"
)

// occupyPort listens on a port as soon as it is free and closes every connection.
func occupyPort(ctx context.Context, addr string) error {
	l, err := net.Listen("tcp", addr)
	for pace := time.Tick(2 * time.Millisecond); errors.Is(err, syscall.EADDRINUSE) && ctx.Err() == nil; <-pace {
		l, err = net.Listen("tcp", addr)
	}
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		c.Close()
	}
}
