package instances

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// EvaluationStatus is where a request to place is.
type EvaluationStatus string

// Evaluation statuses.
const (
	EvalPending  EvaluationStatus = "pending"
	EvalComplete EvaluationStatus = "complete"
	EvalFailed   EvaluationStatus = "failed"
)

// Evaluation is a request to place one instance. It is made with the operation that needs it.
type Evaluation struct {
	structs.Meta
	ID          structs.EvaluationID `codec:"id"`
	InstanceID  structs.InstanceID   `codec:"i"`
	OperationID structs.OperationID  `codec:"o"`
	Status      EvaluationStatus     `codec:"s"`
	Attempt     int                  `codec:"a"`
	CreatedAt   structs.Time         `codec:"created"`
	UpdatedAt   structs.Time         `codec:"updated"`
	Result      *Explanation         `codec:"x"` // why hosts were refused, when some were
}

// Explanation says how a placement came out: how many hosts were looked at and how many each filter
// refused, in filter order.
type Explanation struct {
	Hosts   int           `codec:"n"`
	Refused []FilterCount `codec:"r"`
}

// FilterCount counts the hosts that one filter refused, with one host's reason as an example.
type FilterCount struct {
	Filter  string `codec:"f"`
	Count   int    `codec:"n"`
	Example string `codec:"x"`
}

// Placement is one evaluation's plan: put the instance on the host. HostID "" says that no host was
// found.
type Placement struct {
	EvaluationID structs.EvaluationID `codec:"e"`
	InstanceID   structs.InstanceID   `codec:"i"`
	OperationID  structs.OperationID  `codec:"o"`
	HostID       structs.HostID       `codec:"h"`
	Explanation  *Explanation         `codec:"x"`
}

// PlanApplyRequest commits placements. Each is checked against the newest state: the host must be
// schedulable and have room under the ratios, and the operation must still want a place. The answer
// is []PlacementResult in the same order.
type PlanApplyRequest struct {
	Placements []Placement  `codec:"p"`
	Now        structs.Time `codec:"now"`
}

// PlacementResult says what became of a placement.
type PlacementResult struct {
	Applied bool   `codec:"a"`
	Stale   bool   `codec:"s"` // the operation no longer wants a place: forget the evaluation
	Reason  string `codec:"r"` // why not applied: schedule again on a newer state
}

var evaluationTable = state.NewTable("evaluations", func(v *Evaluation) []string { return []string{string(v.ID)} },
	state.NewIndex("pending", func(v *Evaluation, keys *state.Keys) {
		if v.Status == EvalPending {
			keys.Add()
		}
	}),
	state.NewIndex("ended", func(v *Evaluation, keys *state.Keys) {
		if v.Status != EvalPending {
			keys.Add(string(v.Status), state.Ascending(int64(v.UpdatedAt)))
		}
	}),
	state.NewIndex("instance", func(v *Evaluation, keys *state.Keys) { keys.Add(string(v.InstanceID)) })).Packed()

// GetEvaluation returns an evaluation by id, or nil.
func GetEvaluation(r state.Reader, id structs.EvaluationID) *Evaluation {
	return evaluationTable.Get(r, string(id))
}

// Evaluations iterates over all evaluations by id.
func Evaluations(r state.Reader) iter.Seq[*Evaluation] { return evaluationTable.All(r) }

// PendingEvaluations iterates over the evaluations that wait for a placement.
func PendingEvaluations(r state.Reader) iter.Seq[*Evaluation] {
	return evaluationTable.Scan(r, "pending")
}

// EndedEvaluations iterates over the evaluations that have ended with a status, in the order of their ends.
func EndedEvaluations(r state.Reader, status EvaluationStatus) iter.Seq[*Evaluation] {
	return evaluationTable.Scan(r, "ended", string(status))
}

// CountEndedEvaluations returns the length of EndedEvaluations.
func CountEndedEvaluations(r state.Reader, status EvaluationStatus) int {
	return state.Count(evaluationTable, r, "ended", string(status))
}

// EvaluationsOfInstance iterates over an instance's evaluations.
func EvaluationsOfInstance(r state.Reader, id structs.InstanceID) iter.Seq[*Evaluation] {
	return evaluationTable.Scan(r, "instance", string(id))
}

// PutEvaluation writes an evaluation.
func PutEvaluation(t *state.Txn, v *Evaluation) { evaluationTable.Put(t, v) }

// DeleteEvaluation removes an evaluation's record; an unknown one is no error.
func DeleteEvaluation(t *state.Txn, id structs.EvaluationID) { evaluationTable.Delete(t, string(id)) }
