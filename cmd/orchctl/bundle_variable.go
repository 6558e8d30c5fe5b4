package main

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"strings"
)

// bundleVariable holds a bundle, for a pipeline that does not log in.
const bundleVariable = "ORCH_BUNDLE"

// takeBundleVariable also removes the variable, so that neither child processes nor Compose files get it.
func takeBundleVariable() string {
	defer os.Unsetenv(bundleVariable)
	return strings.TrimSpace(os.Getenv(bundleVariable))
}

// decodeBundle reads the output of 'orchctl grant': the file, or the line, which is the file in base64.
// It ignores the quotes and line breaks that secret stores and editors add. Its errors never quote text.
func decodeBundle(text string) (*bundle, error) {
	text = strings.Trim(strings.Join(strings.Fields(text), ""), "\ufeff\"'")
	content := []byte(text)
	if !strings.HasPrefix(text, "{") {
		content, _ = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "=")) // readBundle refuses an incomplete result
	}
	b, err := readBundle(content)
	if err != nil {
		return nil, err
	}
	b.SSH = nil // a bundle from another user must not choose where ssh logs in
	return b, nil
}

// loadBundle returns the bundle of the variable if that is in use, and otherwise the selected context.
func (a *app) loadBundle() (*bundle, error) {
	if a.bundleText == "" {
		return loadContext(a.context)
	}
	b, err := decodeBundle(a.bundleText)
	if errors.Is(err, errNotBundle) {
		err = fmt.Errorf("its %d characters are not a complete bundle: expected the line from 'orchctl grant NAME --role ROLE --line', or the content of a bundle file",
			len(a.bundleText))
	}
	if err != nil {
		return nil, fmt.Errorf("$%s: %w", bundleVariable, err)
	}
	return b, nil
}

// inVariable reports whether the bundle is that of the variable, which is never stored.
func (b *bundle) inVariable() bool { return b.context == "" }

// source names the bundle in errors.
func (b *bundle) source() string {
	if b.inVariable() {
		return "$" + bundleVariable
	}
	return fmt.Sprintf("context %q", b.context)
}
