package fsm

import (
	"context"
	"fmt"
)

// Wait returns the state once index has been applied. It fails if the store stops or ctx ends first.
//
// Deprecated: Use Next and View.
func (s *Store) Wait(ctx context.Context, index uint64) (*State, error) {
	for {
		next, fatal := s.Next(), s.Fatal()
		if v := s.View(); v.Applied >= index {
			return v, nil
		}
		if fatal != nil {
			return nil, fatal
		}
		select {
		case <-next:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for index %d (applied is %d): %w", index, s.View().Applied, context.Cause(ctx))
		}
	}
}

// Ordered returns the names that need a certificate from the ACME server, as if no own
// certificate ever expired.
//
// Deprecated: Use ACMENames.
func (s *State) Ordered() []string { return s.ACMENames(-1 << 63) }

// Deprecated: Use [User].
type Person = User

// Deprecated: Use [Trust.User].
func (t Trust) Person(name string) (User, bool) { return t.User(name) }

// Deprecated: Use [ErrNoSuchUser].
var ErrNoSuchPerson = ErrNoSuchUser

// Deprecated: Use [MaxUsers].
const MaxPeople = MaxUsers

// Deprecated: Use [HealthHTTP].
const AskHTTP = HealthHTTP

// Deprecated: Use [HealthGRPC].
const AskGRPC = HealthGRPC

// Deprecated: Use [HealthTCP].
const AskTCP = HealthTCP

// Deprecated: Use [HealthCommand].
const AskCommand = HealthCommand

// Deprecated: Use [HealthNone].
const AskNothing = HealthNone

// Deprecated: Use [RequestCertificate].
type AskCertificate = RequestCertificate

// Deprecated: Use [KindRequestCertificate].
const KindAskCertificate = KindRequestCertificate

// Deprecated: Use [ManualScale].
type ScaleByHand = ManualScale

// Deprecated: Use [KindManualScale].
const KindScaleByHand = KindManualScale

// Deprecated: Use [Spec.EffectiveCapabilities].
func (s Spec) Keeps() []string { return s.EffectiveCapabilities() }

// Deprecated: Use [Spec.MatchesNode].
func (s Spec) Takes(n Node) bool { return s.MatchesNode(n) }

// Deprecated: Use [Spec.MapSecrets].
func (s Spec) Secrets(convert func(key string, name string, value string) (string, error)) (Spec, error) {
	return s.MapSecrets(convert)
}

// Deprecated: Use [Spec.UsesDefaultHealthCheck].
func (s Spec) HealthUnnamed() bool { return s.UsesDefaultHealthCheck() }

// Deprecated: Use [Service.RevisionOf].
func (sv Service) Made(row Container) Revision { return sv.RevisionOf(row) }

// Deprecated: Use [Service.RollbackTarget].
func (sv Service) Before() (Revision, bool) { return sv.RollbackTarget() }

// Deprecated: Use [Service.NeedsBeforeTask].
func (sv Service) Unprepared() bool { return sv.NeedsBeforeTask() }

// Deprecated: Use [State.RequiredVolume].
func (s *State) Awaits(spec Spec) (string, bool) { return s.RequiredVolume(spec) }

// Deprecated: Use [State.AddressConflicts].
func (s *State) Holders(n Node) []Node { return s.AddressConflicts(n) }

// Deprecated: Use [State.WantedImages].
func (s *State) Wanted() []string { return s.WantedImages() }

// Deprecated: Use [State.RouteConflictHint].
func (s *State) OwnRoutes(service string) string { return s.RouteConflictHint(service) }

// Deprecated: Use [State.CheckRoutes].
func (s *State) RoutesFree(spec Spec) error { return s.CheckRoutes(spec) }

// Deprecated: Use [Node.WithClusterFields].
func (n Node) Keeping(old Node) Node { return n.WithClusterFields(old) }

// Deprecated: Use [Trust.CheckAdmission].
func (t Trust) Admits(s *State, id string, key string, token string, now int64) error {
	return t.CheckAdmission(s, id, key, token, now)
}

// Deprecated: Use [RequiredLevel].
func Needs(c Command) (int, string) { return RequiredLevel(c) }

// Deprecated: Use [ShortenReason].
func Brief(reason string, more int) string { return ShortenReason(reason, more) }

// Deprecated: Use [ValidLabel].
func GoodLabel(k string, v string) bool { return ValidLabel(k, v) }

// Deprecated: Use [RetryNow].
const AtOnce = RetryNow

// Deprecated: Use [MaxServiceAddress].
const MaxInside = MaxServiceAddress

// Deprecated: Use [MaxHostRoutes].
const MaxNamed = MaxHostRoutes

// Deprecated: Use [ReservedLabelPrefix].
const OwnLabels = ReservedLabelPrefix

// Deprecated: Use [ReasonCannotRun].
const CanNotRun = ReasonCannotRun

// Deprecated: Use [ReasonNoEngine].
const NoEngine = ReasonNoEngine

// Deprecated: Use [ReasonExposedPort].
const Exposes = ReasonExposedPort

// Deprecated: Use [KeyPair].
type Pair = KeyPair

// Deprecated: Use [ImageCopy].
type Copy = ImageCopy

// Deprecated: Use [IfLostWait].
const Wait = IfLostWait

// Deprecated: Use [IfLostBegin].
const Begin = IfLostBegin

// Deprecated: Use [Node.LeaveRequested].
func (n Node) ToldToLeave() bool { return n.LeaveRequested() }

// IsUnhealthy reports whether a row is marked by MarkUnhealthy.
//
// Deprecated: Use [Container.Health].
func (c Container) IsUnhealthy() bool { return c.isMarkedUnhealthy() }
