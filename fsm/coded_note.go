package fsm

// CodedNote is a note of a status or a plan. Subjects are the things that its message names.
type CodedNote struct {
	Code     CauseCode `json:"code"`
	Message  string    `json:"message"`
	Subjects []Cause   `json:"subjects,omitempty"`
}

// NewNotes returns a note for each message that is not empty.
func NewNotes(code CauseCode, subjects []Cause, messages ...string) (notes []CodedNote) {
	for _, message := range messages {
		if message != "" {
			notes = append(notes, CodedNote{code, message, subjects})
		}
	}
	return notes
}

// NoteMessages returns the texts of notes.
func NoteMessages(notes []CodedNote) (messages []string) {
	for _, n := range notes {
		messages = append(messages, n.Message)
	}
	return messages
}
