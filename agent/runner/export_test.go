package runner

// RowStateCount returns the number of rows that the runner keeps state for.
func (w *Runner) RowStateCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.rowStates)
}
