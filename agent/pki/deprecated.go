package pki

import "time"

// LifePerson was the longest lifetime of a user's certificate in the first release.
//
// Deprecated: The API server limits the lifetime; this package does not.
const LifePerson = 365 * 24 * time.Hour
