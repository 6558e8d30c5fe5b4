package acme

// Deprecated: Use [RateLimitError].
type Limited = RateLimitError

// Deprecated: Use [IssuedCertificate].
type Made = IssuedCertificate

// Deprecated: Use [DirectoryURL].
func Directory(text string) (string, error) { return DirectoryURL(text) }
