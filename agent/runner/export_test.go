package runner

// RowStateCount returns the number of rows that the worker keeps state for.
func (w *Worker) RowStateCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.rowStates)
}
