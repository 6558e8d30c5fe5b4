package engine

// FileAccess names a container whose files are copied.
type FileAccess struct {
	ID string
	// Locate returns where the source of one of its mounts is now, or "" if the mount must be left out, as when a
	// volume has moved since the container stopped. If it is nil, all are in place.
	Locate func(source string) string
}
