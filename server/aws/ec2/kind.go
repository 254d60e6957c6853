package ec2

import (
	"iter"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// kind is a type of resource, whose entities are a T. Its ids are its prefix and the first 17 digits of the
// entity's UUID, unless it has format and lookup.
type kind[T any] struct {
	prefix       string // "vpc"; idForms must have it
	resourceType string // in tags and ARNs: "vpc"
	errorName    string // "VpcID", of InvalidVpcID.NotFound
	table        string // which must be ec2s.Taggable
	uuid         func(*T) string
	// all iterates over the entities that the caller may see, and perhaps more. visible says which those are.
	all     func(*call) iter.Seq[*T]
	visible func(*call, *T) bool
	// tagRule allows changing the tags, for the caller's project.
	tagRule *policy.Rule
	// ofDefaultVPC says that a default VPC comes with entities of the kind.
	ofDefaultVPC bool
	// rename, if set, gives an entity the value of its tag Name.
	rename func(c *call, v *T, name string) error

	format func(*T) string             // the id
	lookup func(c *call, id string) *T // by the id; visible is checked afterwards
	key    func(*T) []string           // the id in the table, if that is not the UUID
}

// anyKind is a kind for the actions on tags.
type anyKind interface {
	tag(c *call, id string, set map[string]string, remove []tag) error
	allTags(c *call) []tagView
}

// kinds has all kinds by their prefixes.
var kinds = map[string]anyKind{}

// newKind registers a kind. Its functions must not refer to the variable that holds it.
func newKind[T any](k kind[T]) *kind[T] {
	kinds[k.prefix] = &k
	return &k
}

// shortID returns the id of a resource from its UUID, or "" for none.
func shortID[S ~string](prefix string, uuid S) string { return ec2s.ShortID(prefix, uuid) }

func (k *kind[T]) id(v *T) string {
	if k.format != nil {
		return k.format(v)
	}
	return shortID(k.prefix, k.uuid(v))
}

func (k *kind[T]) resource(v *T) ec2s.Resource {
	if k.key != nil {
		return ec2s.Resource{Table: k.table, ID: k.key(v)}
	}
	return ec2s.Resource{Table: k.table, ID: []string{k.uuid(v)}}
}

// find returns the entity with an id, or the error for one that is malformed, missing or another project's.
func (k *kind[T]) find(c *call, id string) (*T, error) {
	if err := checkID(k.prefix, id); err != nil {
		return nil, err
	}
	digits := strings.TrimPrefix(id, k.prefix+"-")
	var found *T
	if k.lookup != nil {
		found = k.lookup(c, id)
	} else if len(digits) == 17 {
		found = oldestWith(c, k.table, digits, k.uuid, k.visible)
	}
	if found == nil || !k.visible(c, found) {
		return nil, k.notFound(id)
	}
	return found, nil
}

func (k *kind[T]) notFound(id string) error {
	return refuse("Invalid"+k.errorName+".NotFound", "The %s ID '%s' does not exist", k.resourceType, id)
}

// oldestWith returns the oldest visible entity whose UUID begins with 17 digits. There can be several,
// because users choose the UUIDs of images.
func oldestWith[T any](c *call, table, digits string, uuid func(*T) string, visible func(*call, *T) bool) (found *T) {
	created := func(v *T) uint64 { return any(v).(interface{ GetMeta() *structs.Meta }).GetMeta().CreateIndex }
	begins := digits[:8] + "-" + digits[8:12] + "-" + digits[12:16] + "-" + digits[16:]
	for v := range state.From[T](c.state(), table, begins+"000-000000000000") {
		if !strings.HasPrefix(uuid(v), begins) {
			break
		}
		if visible(c, v) && (found == nil || created(v) < created(found)) {
			found = v
		}
	}
	return found
}

// findAll returns the entities with the ids, each once.
func (k *kind[T]) findAll(c *call, ids []string) (all []*T, _ error) {
	seen := map[string]bool{}
	for _, id := range ids {
		v, err := k.find(c, id)
		if err != nil {
			return nil, err
		}
		if id = k.id(v); !seen[id] {
			all, seen[id] = append(all, v), true
		}
	}
	return all, nil
}

// list returns the entities that the caller sees.
func (k *kind[T]) list(c *call) (all []*T) {
	for v := range k.all(c) {
		if k.visible(c, v) {
			all = append(all, v)
		}
	}
	return all
}

// showCreated returns the answer of an action that creates one resource.
func showCreated[In, T, V any](k *kind[T], view func(*call, *T) V) func(*call, *In, []string) (V, error) {
	return func(c *call, _ *In, ids []string) (out V, _ error) {
		v, err := k.find(c, ids[0])
		if err != nil {
			return out, err
		}
		return view(c, v), nil
	}
}

// shownAs is showCreated for an answer whose element wrap names.
func shownAs[In, T, V, Out any](k *kind[T], view func(*call, *T) V,
	wrap func(V) Out) func(*call, *In, []string) (Out, error) {
	return showCreated[In](k, func(c *call, v *T) Out { return wrap(view(c, v)) })
}
