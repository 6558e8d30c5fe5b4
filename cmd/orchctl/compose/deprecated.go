package compose

// Deprecated: Use [IsComposeFile].
func Is(content []byte) bool { return IsComposeFile(content) }
