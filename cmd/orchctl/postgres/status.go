package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// status is the JSON output of status.
type status struct {
	Primary  string         `json:"primary"` // empty if there is none
	Members  []memberStatus `json:"members"`
	LastDump time.Time      `json:"last_dump,omitzero"`
	Archive  struct {
		On bool `json:"on"`
		archiveStatus
	} `json:"archive"`
}

type memberStatus struct {
	Name     string    `json:"name"`
	Node     string    `json:"node"`
	State    api.State `json:"state"`
	Role     string    `json:"role"`
	LagBytes *int64    `json:"lag_bytes,omitempty"` // of a standby that is streaming
}

// standbysQuery returns the role and the lag of each standby that is streaming, by its name.
const standbysQuery = `SELECT coalesce(json_object_agg(application_name, json_build_object(
	'role', CASE sync_state WHEN 'sync' THEN 'synchronous standby' ELSE 'standby' END,
	'lag_bytes', pg_wal_lsn_diff(pg_current_wal_flush_lsn(), replay_lsn)::bigint)), '{}')
	FROM pg_stat_replication WHERE state = 'streaming'`

func (c *commands) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the members, the last dump, and the times that can be restored", Args: cobra.NoArgs,
		Example: "  orchctl postgres status\n  orchctl postgres status -o json | jq .archive.ranges",
		RunE:    c.run(needServices, (*installation).printStatus),
	}
}

func (p *installation) printStatus() error {
	var s status
	volumes, err := requestWith(p, (*api.Client).Volumes, false)
	if err != nil {
		return err
	}

	for _, v := range volumes {
		if stage := v.Protection.Copy; v.Matches(allDumps) && stage != nil && stage.AgeSeconds != nil {
			s.LastDump = time.Now().Add(-time.Duration(*stage.AgeSeconds) * time.Second).UTC().Truncate(time.Second)
		}
	}

	s.Archive.On = p.isArchiving()
	if p.exists(archiveService) {
		if err := p.outputJSON(p.inArchive("status"), &s.Archive.archiveStatus); err != nil {
			s.Archive.Problem = "it cannot be read: " + err.Error()
		} else if p.overview.Services[archiveService].Stopped {
			s.Archive.Problem = "its service is stopped; run 'orchctl postgres archive on'"
		} else if !s.Archive.Current {
			s.Archive.Problem = cmp.Or(s.Archive.Problem, "it is not up to date yet")
		}
	}

	err = p.readMembers(&s)
	return errors.Join(p.Print(s, s.table), err)
}

// readMembers lists the members even if it returns an error.
func (p *installation) readMembers(s *status) (err error) {
	rows := p.overview.Containers
	var standbys map[string]memberStatus
	if i := slices.IndexFunc(rows, isPrimary); i >= 0 {
		p.primary = rows[i].Number
		err = p.outputJSON(p.onPrimary("psql", "-d", "postgres", "-XAtc", standbysQuery), &standbys)
	}

	for _, row := range rows {
		if row.Service != dbService {
			continue
		}

		m := standbys[fmt.Sprintf("db-%d", row.Number)]
		m.Name = fmt.Sprintf("db/%d", row.Number)
		m.Node = row.Node
		m.State = row.State
		m.Role = cmp.Or(m.Role, "not streaming")
		if row.Number == p.primary {
			m.Role, s.Primary = "primary", m.Name
		}

		s.Members = append(s.Members, m)
	}

	return err
}

func (s status) table(w io.Writer) {
	fmt.Fprintln(w, "MEMBER\tNODE\tSTATE\tROLE\tLAG")
	for _, m := range s.Members {
		lag := "-"
		if m.LagBytes != nil {
			lag = units.BytesSize(float64(*m.LagBytes))
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", m.Name, cli.OrDash(m.Node), m.State, m.Role, lag)
	}

	if s.Primary == "" {
		fmt.Fprintln(w, "\nThere is no primary; see 'orchctl logs db'.")
	}

	if s.LastDump.IsZero() {
		fmt.Fprintln(w, "\nLast dump\tnone yet")
	} else {
		cli.Fprintf(w, "\nLast dump\t%s (%s ago)\n", formatTime(s.LastDump), cli.Age(s.LastDump))
	}

	if s.Archive.On {
		cli.Fprintf(w, "Archive\ton, %s\n", units.BytesSize(float64(s.Archive.Bytes)))
	} else {
		fmt.Fprintln(w, "Archive\toff; to restore later times, run 'orchctl postgres archive on'")
	}

	if s.Archive.On && s.Archive.Problem != "" {
		cli.Fprintf(w, "Problem\t%s\n", s.Archive.Problem)
	}

	for _, r := range s.Archive.Ranges {
		cli.Fprintf(w, "Can restore\t%s to %s\n", formatTime(r.From), formatTime(r.Until))
	}
}
