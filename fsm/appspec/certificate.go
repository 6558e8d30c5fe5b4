package appspec

import (
	"fmt"
	"strconv"
)

// CertificateMount gives containers the cluster's certificate for a host, as files in a directory.
type CertificateMount struct {
	Host   string `json:"host" yaml:"host"`
	Target string `json:"target" yaml:"target"`
	// Reload is the signal that a container gets after a renewal. Without one, the container is restarted.
	Reload string `json:"reload,omitempty" yaml:"reload,omitempty"`
}

func (s Spec) checkCertificates(check func(ok bool, key string, value any, want string)) {
	for i, c := range s.Certificates {
		check(ValidHost(c.Host), fmt.Sprintf("certificates[%d].host", i), strconv.Quote(c.Host),
			"a name such as mail.example.com")
	}
}
