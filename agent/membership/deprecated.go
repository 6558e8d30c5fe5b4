package membership

// Conflict reports that two addresses claim one node ID.
//
// Deprecated: Run returns ErrDuplicate on the node whose ID is already taken.
type Conflict struct {
	ID    string
	Addr  string // the address that keeps the ID
	Other string // the address that is ignored
}

// Conflicts returns a channel that holds the newest unread conflict.
//
// Deprecated: Run returns ErrDuplicate on the node whose ID is already taken.
func (l *List) Conflicts() <-chan Conflict { return l.conflicts }

// publishConflict replaces the unread conflict, if there is one. It never blocks.
func (l *List) publishConflict(c Conflict) {
	select {
	case <-l.conflicts:
	default:
	}
	select {
	case l.conflicts <- c:
	default:
	}
}

// Deprecated: Use [List.Changed].
func (l *List) Kick() <-chan struct{} { return l.Changed() }
