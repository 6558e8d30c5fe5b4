package worker

// RowStateCount is the number of rows that the worker keeps something of.
func (w *Worker) RowStateCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.rowStates)
}
