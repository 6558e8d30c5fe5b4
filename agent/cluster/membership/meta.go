package membership

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/memberlist"
)

// ErrMeta means that a node's metadata does not fit into a gossip message.
var ErrMeta = errors.New("node metadata is too large")

// Meta is the metadata that a node advertises. It is part of every gossip message about the node,
// so it holds only values that rarely change.
type Meta struct {
	API     string `json:"a,omitempty"` // host:port of the node's API
	Raft    string `json:"r,omitempty"` // host:port of its Raft listener
	Proxy   string `json:"p,omitempty"` // host:port of its proxy
	Version string `json:"v,omitempty"` // version of its orchd
	Epoch   uint64 `json:"e,omitempty"` // number of the latest cluster recovery that the node belongs to
}

// wireMeta is the wire format of Meta.
type wireMeta struct {
	Meta
	// Leaving is broadcast before the node leaves, because memberlist reports that a node is gone
	// but not whether it left gracefully.
	Leaving bool `json:"l,omitempty"`
}

// encode returns ErrMeta for oversized metadata, on which memberlist would panic.
func (m wireMeta) encode() ([]byte, error) {
	b, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode node metadata: %w", err)
	}
	if len(b) > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("%w: %d bytes, the limit is %d; shorten the addresses", ErrMeta, len(b), memberlist.MetaMaxSize)
	}
	return b, nil
}

// decodeMeta decodes another node's metadata. Invalid data yields empty metadata, which is safe
// because an empty address is never dialed.
func decodeMeta(b []byte) wireMeta {
	var m wireMeta
	if json.Unmarshal(b, &m) != nil {
		return wireMeta{}
	}
	return m
}
