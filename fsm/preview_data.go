package fsm

// PreviewData records the copy of the parent's volumes that a preview starts on.
type PreviewData struct {
	// Requested is set once a copy has been asked for. The preview then may have the parent's data.
	Requested bool `json:"requested,omitempty"`
}
