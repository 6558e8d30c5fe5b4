package fsm

import "fmt"

// ReportCertificateChange says that a node has replaced a certificate of a running container that has no reload
// signal. It sets Container.CertificateChanged. Created and Generation are those of the row.
type ReportCertificateChange struct {
	Node       string `json:"node" level:"23"`
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Created    uint64 `json:"created"`
	Generation uint64 `json:"generation"`
}

// Kind implements Command.
func (ReportCertificateChange) Kind() Kind { return KindReportCertificateChange }

func (c ReportCertificateChange) apply(d *draft) (any, error) {
	row, exists := d.Container(c.Service, c.Number)
	if !exists || row.Created != c.Created || row.Generation != c.Generation || row.Node != c.Node {
		return nil, fmt.Errorf("%w: %s/%d has changed", ErrStale, truncate(c.Service), c.Number)
	}

	if !row.CertificateChanged {
		i, _ := findContainer(d.Containers, c.Service, c.Number)
		d.touchRow(i).CertificateChanged = true
	}
	return nil, nil
}
