package fsm

import "fmt"

// ReportImageData is what a node has seen in the VOLUMEs of a row's image that no volume stores. Path becomes
// Container.ImageData. Created is that of the row.
type ReportImageData struct {
	Node    string `json:"node" level:"23"`
	Service string `json:"service"`
	Number  int    `json:"number"`
	Created uint64 `json:"created"`
	Path    string `json:"path,omitempty"`
}

// Kind implements Command.
func (ReportImageData) Kind() Kind { return KindReportImageData }

func (c ReportImageData) apply(d *draft) (any, error) {
	i, ok := findContainer(d.Containers, c.Service, c.Number)
	if !ok || d.Containers[i].Created != c.Created || d.Containers[i].Node != c.Node {
		return nil, fmt.Errorf("%w: %s/%d has changed", ErrStale, truncate(c.Service), c.Number)
	}

	if path := truncate(c.Path); d.Containers[i].ImageData != path {
		d.touchRow(i).ImageData = path
	}
	return nil, nil
}
