package api

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

// switchProtocols tells the client that a hijacked connection now carries another protocol.
func switchProtocols(conn net.Conn, protocol string) error {
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	_, err := io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+protocol+"\r\n\r\n")
	return err
}

// openStream asks a node to switch a connection to another protocol. ctx bounds only the request.
func openStream[S io.ReadWriteCloser](ctx context.Context, c *Client, path, protocol string) (none S, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base+path, nil)
	if err != nil {
		return none, fmt.Errorf("request to %s: %w", c.name, err)
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", protocol)
	resp, err := c.http.Do(req)
	if err != nil {
		return none, fmt.Errorf("%w from %s: %w", ErrUnreachable, c.name, err)
	}
	if stream, ok := resp.Body.(S); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return stream, nil
	}
	return none, DecodeError(resp.StatusCode, readErrorBody(resp))
}
