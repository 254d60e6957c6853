package volume

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of messages.
var (
	RuleListMessages  = Policy.Define("message:get_all", reader)
	RuleShowMessage   = Policy.DefineForTarget("message:get", reader)
	RuleDeleteMessage = Policy.DefineForTarget("message:delete", member)
)

var messageKind = kind[string, volumes.Message]{noun: "Message", all: volumes.Messages,
	ofProject: volumes.ProjectMessages,
	get: func(rd state.Reader, id string) *volumes.Message {
		if m := volumes.GetMessage(rd, id); m != nil && !expired(m) {
			return m
		}
		return nil
	},
	owner: func(_ state.Reader, m *volumes.Message) policy.Target { return policy.Target{ProjectID: m.ProjectID} }}

// expired reports whether a message is too old. The state keeps it until its project gets another.
func expired(m *volumes.Message) bool { return now().Sub(m.CreatedAt) > volumes.MessageLife }

// ShowMessage returns a message. Its Detail is for administrators only.
func (s *Service) ShowMessage(ctx context.Context, caller policy.Caller,
	id string) (state.Reader, *volumes.Message, error) {
	return messageKind.find(ctx, s, caller, id, RuleShowMessage)
}

// ListMessages returns the messages of a scope. Their Detail is for administrators only.
func (s *Service) ListMessages(ctx context.Context, caller policy.Caller,
	scope Scope) (state.Reader, []*volumes.Message, error) {
	rd, all, err := messageKind.list(ctx, s, caller, RuleListMessages, scope)
	return rd, slices.DeleteFunc(all, expired), err
}

// DeleteMessage deletes a message.
func (s *Service) DeleteMessage(ctx context.Context, caller policy.Caller, id string) error {
	if _, _, err := messageKind.find(ctx, s, caller, id, RuleDeleteMessage); err != nil {
		return err
	}
	return propose(ctx, s, volumes.MessageDelete, &volumes.MessageDeleteRequest{ID: id})
}
