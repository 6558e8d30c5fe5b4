package fsm

import "fmt"

// ManualScale sets the number of replicas. Count 0 returns the service to autoscaling.
type ManualScale struct {
	Service string `json:"service"`
	Count   int    `json:"count"`
	By      string `json:"by,omitempty"`
}

// Decide records a scaling decision.
type Decide struct {
	Service  string   `json:"service"`
	Seen     uint64   `json:"seen"` // Service.Index
	Decision Decision `json:"decision"`
}

func (ManualScale) Kind() Kind { return KindManualScale }
func (Decide) Kind() Kind      { return KindDecide }

func (m ManualScale) author() string { return m.By }

func (m ManualScale) apply(d *draft) (any, error) {
	s, err := d.editService(m.Service)
	if err != nil {
		return nil, err
	}

	lowest, highest := d.ManualRange(Revision{Spec: s.Spec, Marks: s.Newest().Marks})
	if m.Count != 0 && (m.Count < lowest || m.Count > highest) {
		return nil, fmt.Errorf("%w: invalid number of replicas %d: %s allows %d to %d; choose a number in that range, or change scale.min or scale.max and apply the file",
			ErrOutOfRange, m.Count, m.Service, lowest, highest)
	}
	if s.Manual == m.Count {
		return nil, nil
	}

	s.Manual, s.Index = m.Count, d.index
	if m.Count == 0 {
		d.addEvent("scale-auto", m.Service, 0, "", "")
		return nil, nil
	}

	d.addEvent("scale-by-hand", m.Service, 0, "", fmt.Sprintf("%d containers", m.Count))
	return nil, nil
}

func (de Decide) apply(d *draft) (any, error) {
	s, err := d.editService(de.Service)
	if err != nil {
		return nil, err
	}
	if s.Index > de.Seen {
		return nil, fmt.Errorf("%w: service %s", ErrStale, de.Service)
	}
	if de.Decision.Desired < 0 {
		return nil, fmt.Errorf("%w: invalid number of replicas %d", ErrOutOfRange, de.Decision.Desired)
	}
	s.Decision, s.Index = de.Decision, d.index
	s.Decision.Reason = truncate(s.Decision.Reason)
	d.assignReplicaAddresses()
	d.addEvent("scaled", de.Service, 0, "", s.Decision.Reason)
	return nil, nil
}
