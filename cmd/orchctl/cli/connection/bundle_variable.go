package connection

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"strings"
)

// BundleVariable holds a bundle, for a pipeline that does not log in.
const BundleVariable = "ORCH_BUNDLE"

// TakeBundleVariable also removes the variable, so that neither child processes nor Compose files get it.
func TakeBundleVariable() string {
	defer os.Unsetenv(BundleVariable)
	return strings.TrimSpace(os.Getenv(BundleVariable))
}

// DecodeBundle reads the output of 'orchctl grant': the file, or the line, which is the file in base64.
// It ignores the quotes and line breaks that secret stores and editors add. Its errors never quote text.
func DecodeBundle(text string) (*Bundle, error) {
	text = strings.Trim(strings.Join(strings.Fields(text), ""), "\ufeff\"'")
	content := []byte(text)
	if !strings.HasPrefix(text, "{") {
		content, _ = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "=")) // ReadBundle refuses an incomplete result
	}
	b, err := ReadBundle(content)
	if err != nil {
		return nil, err
	}
	b.SSH = nil // a bundle from another user must not choose where ssh logs in
	return b, nil
}

// loadBundle returns the bundle of the variable if that is in use, and otherwise the selected context.
func (a *Connector) loadBundle() (*Bundle, error) {
	if a.BundleText == "" {
		return LoadContext(a.Context)
	}
	b, err := DecodeBundle(a.BundleText)
	if errors.Is(err, errNotBundle) {
		err = fmt.Errorf("its %d characters are not a complete bundle: expected the line from 'orchctl grant NAME --role ROLE --line', or the content of a bundle file",
			len(a.BundleText))
	}
	if err != nil {
		return nil, fmt.Errorf("$%s: %w", BundleVariable, err)
	}
	return b, nil
}

// InVariable reports whether the bundle is that of the variable, which is never stored.
func (b *Bundle) InVariable() bool { return b.Context == "" }

// Source names the bundle in errors.
func (b *Bundle) Source() string {
	if b.InVariable() {
		return "$" + BundleVariable
	}
	return fmt.Sprintf("context %q", b.Context)
}
