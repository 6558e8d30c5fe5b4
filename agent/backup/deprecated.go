package backup

// Close does nothing and returns nil.
//
// Deprecated: A Destination holds no open files or connections of its own, so it needs no closing.
func (p *Place) Close() error { return nil }
