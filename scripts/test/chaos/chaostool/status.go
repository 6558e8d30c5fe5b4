package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"time"

	"orch/scripts/test/chaos/observed"
)

const (
	statusInterval = 2 * time.Second
	statusTimeout  = 10 * time.Second
)

// apiStatus is the part of a node's status that tells the user about problems.
type apiStatus struct {
	Impaired []observed.Impairment
	Notes    []string
	Services []struct {
		Failing, Slow *struct{ Reason, Advice string }
	}
}

func (s apiStatus) texts() []string {
	texts := s.Notes
	for _, service := range s.Services {
		if alert := service.Failing; alert != nil {
			texts = append(texts, alert.Reason+"; "+alert.Advice)
		}
		if alert := service.Slow; alert != nil {
			texts = append(texts, alert.Reason+"; "+alert.Advice)
		}
	}
	return texts
}

// watchStatus reads the status of this machine's node until ctx is done.
func watchStatus(ctx context.Context, emit func(any)) error {
	client := &http.Client{Timeout: statusTimeout, Transport: &http.Transport{DialContext: dialAPI}}
	return pollStatus(ctx, emit, func() (status apiStatus, err error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://orchd/v1/status", nil)
		if err != nil {
			return status, err
		}
		err = fetchJSON(client, req, &status)
		return status, err
	})
}

func dialAPI(ctx context.Context, _, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", apiSocket)
}

// watchDashboard runs `orchctl ui`, and reads the status that its page gets until ctx is done.
func watchDashboard(ctx context.Context, emit func(any)) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	cmd := exec.CommandContext(ctx, "orchctl", "ui", "--no-open", "-o", "json")
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	defer func() { stop(); cmd.Wait() }()

	var link struct{ URL string }
	if err := json.NewDecoder(output).Decode(&link); err != nil {
		return fmt.Errorf("read the link of the dashboard: %w", err)
	}
	base, secret, _ := strings.Cut(link.URL, "/#login=")

	client := &http.Client{Timeout: statusTimeout, Transport: &http.Transport{}}
	token, err := logIn(ctx, client, base, secret)
	if err != nil {
		return err
	}

	return pollStatus(ctx, emit, func() (apiStatus, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/api/snapshot", nil)
		if err != nil {
			return apiStatus{}, err
		}
		req.Header.Set("Authorization", "Bearer "+token)

		var snapshot struct{ Data struct{ Status apiStatus } }
		err = fetchJSON(client, req, &snapshot)
		return snapshot.Data.Status, err
	})
}

// logIn exchanges the secret of a link for a token, as the dashboard's page does.
func logIn(ctx context.Context, client *http.Client, base, secret string) (string, error) {
	body := bytes.NewReader(fmt.Appendf(nil, `{"secret": %q}`, secret))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/api/login", body)
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")

	var session struct{ Token string }
	err = fetchJSON(client, req, &session)
	return session.Token, err
}

func fetchJSON(client *http.Client, req *http.Request, into any) error {
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", req.URL, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(into)
}

func pollStatus(ctx context.Context, emit func(any), read func() (apiStatus, error)) error {
	tick := time.NewTicker(statusInterval)
	defer tick.Stop()

	for {
		status, err := read()
		if ctx.Err() != nil {
			return nil
		}

		seen := observed.Status{Impaired: status.Impaired, Texts: status.texts()}
		if err != nil {
			seen = observed.Status{Fault: err.Error()}
		}
		seen.At = time.Now().UnixMicro()
		emit(seen)

		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}
