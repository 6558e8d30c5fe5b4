package objects

// Deprecated: Use [Directory].
type Folder = Directory

// Deprecated: Use [OpenDirectory].
func OpenFolder(dir string) (*Directory, error) { return OpenDirectory(dir) }

// Deprecated: Use [S3.WithPrefix].
func (s S3) Below(prefix string) *S3 { return s.WithPrefix(prefix) }
