package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// VerificationInfo is the state of the verification of one volume or replica. From fsm.IntegrityLevel
// on, that includes the check of its standby copy.
type VerificationInfo struct {
	Volume string `json:"volume"`
	// Node is running a verification. Requested is true while one waits to start.
	Node      string `json:"node,omitempty"`
	Requested bool   `json:"requested,omitempty"`
	// Ended is the log index at which the last completed verification began, and Failure is why that
	// one failed. It began after a request if Ended is above the Index of the response to that.
	Ended   uint64 `json:"ended,omitempty"`
	Failure string `json:"failure,omitempty"`
	Index   uint64 `json:"index"`
	// Warning is why the standby copy or the backup is left out.
	Warning string `json:"warning,omitempty"`
}

// CheckStatus is what the checks of a standby copy, a backup or the export have found.
type CheckStatus struct {
	// Whole is when it was last found whole.
	Whole time.Time `json:"whole,omitzero"`
	// Damage describes damage that has not been repaired.
	Damage string `json:"damage,omitempty"`
	// Warning is why the last check had no result.
	Warning string `json:"warning,omitempty"`
}

// VerifyVolume requests a verification of the newest backup of a volume, or of each of its replicas.
func (c *Client) VerifyVolume(ctx context.Context, name string) (list []VerificationInfo, err error) {
	err = c.call(ctx, http.MethodPost, verificationPath(name), nil, &list)
	return list, err
}

// Verifications returns the state of the verification of a volume, or of each of its replicas.
func (c *Client) Verifications(ctx context.Context, name string) (list []VerificationInfo, err error) {
	err = c.call(ctx, http.MethodGet, verificationPath(name), nil, &list)
	return list, err
}

func verificationPath(name string) string { return "/v1/volumes/" + url.PathEscape(name) + "/verify" }
