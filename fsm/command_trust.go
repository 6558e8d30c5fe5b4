package fsm

// Admit admits a node with a join token, before it gets its certificate. It is idempotent: a node
// that is already a member with the same key does not use up the token.
type Admit struct {
	Node  Node   `json:"node"`
	Token string `json:"token"` // digest of its secret
}

// PutToken replaces the cluster's join token.
type PutToken struct {
	Token JoinToken `json:"token"` // without Since
	By    string    `json:"by,omitempty"`
}

// Grant gives a user access, or changes an existing user's role or key.
type Grant struct {
	Person User `json:"person"` // without Since
}

// Revoke revokes a user's access.
type Revoke struct {
	Name string `json:"name"`
	By   string `json:"by,omitempty"`
}

// AddAuthority trusts an additional CA, which does not sign yet.
type AddAuthority struct {
	Seen      uint64    `json:"seen"` // Trust.Index
	Authority Authority `json:"authority"`
	By        string    `json:"by,omitempty"`
}

// SetSigner makes a trusted CA the signing CA.
type SetSigner struct {
	Seen   uint64 `json:"seen"`
	Digest string `json:"digest"`
}

// DropAuthority stops trusting a CA. It must not be the signing CA.
type DropAuthority struct {
	Seen   uint64 `json:"seen"`
	Digest string `json:"digest"`
}

// SetGossipKeys replaces the gossip keys. The first is used for encryption.
type SetGossipKeys struct {
	Seen   uint64      `json:"seen"`
	Keys   []GossipKey `json:"keys"`
	Reason string      `json:"reason,omitempty"`
	By     string      `json:"by,omitempty"`
}

func (Admit) Kind() Kind         { return KindAdmit }
func (PutToken) Kind() Kind      { return KindPutToken }
func (Grant) Kind() Kind         { return KindGrant }
func (Revoke) Kind() Kind        { return KindRevoke }
func (AddAuthority) Kind() Kind  { return KindAddAuthority }
func (SetSigner) Kind() Kind     { return KindSetSigner }
func (DropAuthority) Kind() Kind { return KindDropAuthority }
func (SetGossipKeys) Kind() Kind { return KindSetGossipKeys }

// authoredCommand is implemented by commands that a user can request.
type authoredCommand interface{ author() string }

// Author returns who requested a command, or "" for the cluster itself.
func Author(c Command) string {
	if a, ok := c.(authoredCommand); ok {
		return a.author()
	}
	return ""
}

func (c InitCluster) author() string   { return c.By }
func (s SetNodeStatus) author() string { return s.By }
func (n RemoveNode) author() string    { return n.By }
func (p PutService) author() string    { return p.By }
func (r RemoveService) author() string { return r.By }
func (m ManualScale) author() string   { return m.By }
func (ne Note) author() string         { return ne.By }
func (b RollBack) author() string      { return b.By }
func (n DrainNode) author() string     { return n.By }
func (p PutToken) author() string      { return p.By }
func (g Grant) author() string         { return g.Person.By }
func (r Revoke) author() string        { return r.By }
func (aa AddAuthority) author() string { return aa.By }
func (k SetGossipKeys) author() string { return k.By }
