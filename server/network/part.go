package network

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ParentIndex names the index by which Query.Equal finds the parts of a resource, such as the port
// forwardings of a floating IP. Lists of such parts must use it.
const ParentIndex = "parent"

// parentObject is a part of another resource as policy rules see it. Its value is the project of that resource.
type parentObject structs.ProjectID

// PolicyAttribute implements policy.Object.
func (o parentObject) PolicyAttribute(name string) (value string, present bool) {
	return string(o), name == "ext_parent:project_id"
}

// PartOfOwn describes a part of any resource of the caller's project to the policy.
func PartOfOwn(caller policy.Caller) policy.Target {
	return policy.Target{ProjectID: caller.ProjectID, Object: parentObject(caller.ProjectID)}
}

// putOne returns kind.update for a kind whose create also replaces resources.
func putOne[T any](put func(context.Context, []T, structs.Time) ([]*T, error),
) func(context.Context, *T, structs.Time) (*T, error) {
	return func(ctx context.Context, v *T, at structs.Time) (*T, error) {
		made, err := put(ctx, []T{*v}, at)
		if err != nil {
			return nil, err
		}
		return made[0], nil
	}
}

// removeBy returns kind.remove for a command.
func removeBy[ID ~string](s *Service, command fsm.Command[networks.DeleteRequest[ID], fsm.None],
) func(context.Context, policy.Caller, ID, uint64) error {
	return func(ctx context.Context, _ policy.Caller, id ID, ifIndex uint64) error {
		_, err := command.Propose(ctx, s.core, &networks.DeleteRequest[ID]{ID: id, IfIndex: ifIndex, Now: now()})
		return err
	}
}
