package worker

// setSlot sets WaitForSlot and StartWhenPortFree. It also sets their deprecated copies, because an
// Engine that was written against an earlier release reads those.
func (s *Spec) setSlot(wait func() error, whenPortFree bool) {
	s.WaitForSlot, s.StartWhenPortFree = wait, whenPortFree
	s.Room, s.Heir = wait, whenPortFree
}
