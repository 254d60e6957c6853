// Package metadef manages the metadata definitions of the Image service. Its functions authorize
// their caller and return errors with Glance's messages. Results are shared and must not be changed.
package metadef

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	// MaxName is the length of the longest name, in characters.
	MaxName = 80
	// maxNamespaces limits the namespaces of a cluster, and also its resource types.
	maxNamespaces = 1000
	// maxBytes limits a stored namespace, because every change writes all of it to the log.
	maxBytes = 256 << 10
)

// Service has the metadata definitions of a cluster. It is safe for concurrent use.
type Service struct{ core nomadlike.Core }

// New returns the service. core may be nil if only the routes are needed.
func New(core nomadlike.Core) *Service { return &Service{core} }

func now() structs.Time { return structs.TimeOf(time.Now()) }

// read is find on the newest state.
func (s *Service) read(ctx context.Context, c policy.Caller, name string, rules ...*policy.Rule) (*metadefs.Namespace,
	error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return find(rd, c, name, rules...)
}

// change authorizes the caller, calls edit with a copy of a namespace and stores the result. It
// calls edit again after a concurrent change. edit may write to the elements of the lists.
func (s *Service) change(ctx context.Context, c policy.Caller, name string, edit func(*metadefs.Namespace) error,
	rules ...*policy.Rule) (*metadefs.Namespace, error) {
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (*metadefs.Namespace, error) {
		old, err := find(rd, c, name, rules...)
		if err != nil {
			return nil, err
		}
		n := *old
		n.Associations, n.Properties = slices.Clone(n.Associations), slices.Clone(n.Properties)
		n.Objects, n.Tags = slices.Clone(n.Objects), slices.Clone(n.Tags)
		if err := edit(&n); err != nil {
			return nil, err
		}
		return s.write(ctx, &metadefs.NamespaceWriteRequest{Namespace: n, Replaces: old.Name, Index: old.ModifyIndex})
	})
}

// write validates and stores a namespace.
func (s *Service) write(ctx context.Context, r *metadefs.NamespaceWriteRequest) (*metadefs.Namespace, error) {
	n := &r.Namespace
	for _, err := range []error{checkName("namespace", n.Name), associations.check(n), properties.check(n),
		objects.check(n), tags.check(n)} {
		if err != nil {
			return nil, err
		}
	}
	for _, a := range n.Associations {
		if max(utf8.RuneCountInString(a.Prefix), utf8.RuneCountInString(a.Target)) > MaxName {
			return nil, structs.Errorf(structs.KindInvalid,
				"The prefix and the properties_target of resource-type=%s can have at most %d characters.", a.Name,
				MaxName)
		}
	}
	encoded, err := structs.Encode(n)
	if err != nil {
		return nil, err
	}
	if len(encoded) > maxBytes {
		return nil, structs.Errorf(structs.KindTooLarge,
			"Metadata definition namespace=%s would have %d bytes. The limit is %d.", n.Name, len(encoded), maxBytes)
	}
	r.Max = maxNamespaces
	return metadefs.NamespaceWrite.Propose(ctx, s.core, r)
}

// checkName returns an error for a name that is too long, or that cannot be part of a path.
func checkName(noun, name string) error {
	if name == "" || name == "." || name == ".." || !utf8.ValidString(name) ||
		utf8.RuneCountInString(name) > MaxName || strings.ContainsFunc(name, unicode.IsControl) {
		return structs.Errorf(structs.KindInvalid,
			"Invalid %s name %.100q (want 1 to %d characters, none of them a control character).", noun, name, MaxName)
	}
	return nil
}

func errProtected(noun, name string) error {
	return structs.Errorf(structs.KindForbidden, "Metadata definition %s %s is protected and cannot be deleted.", noun,
		name)
}
