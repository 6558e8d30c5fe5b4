package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"time"
)

// AuditEntry is one action of a user, or a notice about the audit log.
type AuditEntry struct {
	ID      string      `json:"id,omitempty"`
	At      time.Time   `json:"at,omitzero"` // when it began
	Node    string      `json:"node"`
	User    string      `json:"user,omitempty"` // empty if the caller was not authenticated
	From    string      `json:"from,omitempty"` // an IP address, or "socket"
	Project string      `json:"project,omitempty"`
	Action  string      `json:"action,omitempty"` // as an orchctl command
	Subject string      `json:"subject,omitempty"`
	Detail  string      `json:"detail,omitempty"`
	Route   string      `json:"route,omitempty"`
	Result  AuditResult `json:"result,omitempty"`
	// Code is that of the error. Its message is left out, because it may quote the request.
	Code       string `json:"code,omitempty"`
	ExitCode   *int   `json:"exit_code,omitempty"`
	DurationMS int64  `json:"duration_ms,omitempty"`
	// Index is the log index that the node had applied. It tells projects of the same name apart.
	Index uint64 `json:"index,omitempty"`
	// Notice is set if this is no action, but a message about Node in Detail.
	Notice LogNotice `json:"notice,omitempty"`
}

// Outcome returns the result with its exit code or error code, such as "refused (forbidden)".
func (e AuditEntry) Outcome() string {
	switch {
	case e.ExitCode != nil:
		return fmt.Sprintf("exit %d", *e.ExitCode)
	case e.Code == "removed": // the code of ErrRemoved
		return fmt.Sprintf("%s (revoked)", e.Result)
	case e.Code != "":
		return fmt.Sprintf("%s (%s)", e.Result, e.Code)
	}
	return string(e.Result)
}

// AuditResult is the outcome of an action.
type AuditResult string

// The outcomes of an action.
const (
	AuditRunning     AuditResult = "running"
	AuditOK          AuditResult = "ok"
	AuditInterrupted AuditResult = "interrupted" // it may have taken effect, in part or in full
	AuditFailed      AuditResult = "failed"
	AuditRefused     AuditResult = "refused"
)

// AuditQuery selects entries of the audit log.
type AuditQuery struct {
	Since, Until  time.Time // Until is exclusive
	User, Project string
	Grep          string // a regular expression
	Tail          int    // only the last entries; 0 means all
	// Scope, unless it is nil, has the only projects to read, each from an index on. The server sets it.
	Scope map[string]uint64
}

// Validate returns the first fault of the query, or nil.
func (q AuditQuery) Validate() error {
	// The limits are those of a search of logs.
	return LogSearch{Project: "any", Grep: q.Grep, Tail: q.Tail}.Validate()
}

func (q AuditQuery) values() url.Values {
	v := LogSearch{Project: q.Project, Since: q.Since, Until: q.Until, Grep: q.Grep, Tail: q.Tail}.values()
	v.Set("user", q.User)
	return v
}

// Audit calls each for the selected entries of all nodes, oldest first, and for notices.
func (c *Client) Audit(ctx context.Context, q AuditQuery, each func(AuditEntry) error) error {
	return readJSONStream(ctx, c, "/v1/audit?"+q.values().Encode(), each)
}

// NodeAudit does the same for one node.
func (c *Client) NodeAudit(ctx context.Context, q AuditQuery, each func(AuditEntry) error) error {
	v := q.values()
	scope, _ := json.Marshal(q.Scope) // names and numbers always encode
	v.Set("scope", string(scope))
	return readJSONStream(ctx, c, "/v1/node/audit?"+v.Encode(), each)
}
