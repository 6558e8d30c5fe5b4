package fsm

// PreviewSleep says whether a preview sleeps, and when it was last used.
type PreviewSleep struct {
	// LastUsed is the time (ms) of the latest reported use.
	LastUsed int64 `json:"last_used,omitempty"`
	// Asleep is set from when its services are stopped until they are started again.
	Asleep bool `json:"asleep,omitempty"`
}

// usePreview records a use of an existing preview.
func (d *draft) usePreview(project string) {
	p, _ := d.editProject(project)
	p.Preview.Sleep.LastUsed = d.Stamp
}
