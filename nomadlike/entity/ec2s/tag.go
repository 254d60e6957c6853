package ec2s

import (
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MaxTags is the most tags that a project gives one resource.
const MaxTags = 50

// ReservedKey reports whether a tag key begins with aws:. Only the service sets such tags, and they
// do not count towards MaxTags.
func ReservedKey(key string) bool { return strings.HasPrefix(strings.ToLower(key), "aws:") }

// Resource is an entity of any table.
type Resource struct {
	Table string   `codec:"t"`
	ID    []string `codec:"id"`
}

func (r Resource) key() string { return r.Table + "/" + strings.Join(r.ID, "/") }

// Tags are the tags that one project has given a resource. Other projects, and guests, do not see them.
type Tags struct {
	structs.Meta
	Resource  Resource          `codec:"r"`
	ProjectID structs.ProjectID `codec:"p"`
	Values    map[string]string `codec:"v"`
}

// TagRequest removes tags, then sets others. A missing resource is KindNotFound, and more than MaxTags
// are TagLimitExceeded.
type TagRequest struct {
	Resource  Resource          `codec:"r"`
	ProjectID structs.ProjectID `codec:"p"`
	Remove    []string          `codec:"rm"`
	Set       map[string]string `codec:"set"`
}

var tagTable = state.NewTable("ec2_tags", func(t *Tags) []string {
	return []string{t.Resource.key(), string(t.ProjectID)}
}, state.NewIndex("project", func(t *Tags, keys *state.Keys) { keys.Add(string(t.ProjectID)) }))

func dropTags(tx *state.Txn, index, key string) {
	for _, t := range slices.Collect(tagTable.Scan(tx, index, key)) {
		tagTable.Delete(tx, t.Resource.key(), string(t.ProjectID))
	}
}

var taggable = map[string]bool{}

// Taggable lets the entities of tables have tags. It must be called during the initialization of this package
// or another one of the state machine.
func Taggable(tables ...string) {
	for _, table := range tables {
		taggable[table] = true
		state.AfterDelete(table, func(tx *state.Txn, id []string) { dropTags(tx, "id", Resource{table, id}.key()) })
	}
}

func init() {
	Taggable("instances", "keypairs", "server_groups", "images", "volumes", "volume_snapshots", "routers", "subnets",
		"ports", "floating_ips", "security_groups", "security_group_rules")
	// A project also tags what outlives it: key pairs, and the images of others.
	identities.OnProjectPurge(func(tx *state.Txn, id structs.ProjectID) { dropTags(tx, "project", string(id)) })
}

// TagsOf returns the tags of a resource, which must not be changed.
func TagsOf(r state.Reader, of Resource, project structs.ProjectID) map[string]string {
	if t := tagTable.Get(r, of.key(), string(project)); t != nil {
		return t.Values
	}
	return nil
}

// Tag changes the tags of a resource.
var Tag = fsm.RegisterOnce(501, "ec2-tag", func(tx *state.Txn, r *TagRequest) (fsm.None, error) {
	if !taggable[r.Resource.Table] || !state.Has(tx, r.Resource.Table, r.Resource.ID...) {
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "The resource to tag does not exist.")
	}
	values := map[string]string{}
	maps.Copy(values, TagsOf(tx, r.Resource, r.ProjectID))
	for _, key := range r.Remove {
		delete(values, key)
	}
	maps.Copy(values, r.Set)
	switch {
	case len(slices.DeleteFunc(slices.Sorted(maps.Keys(values)), ReservedKey)) > MaxTags:
		return fsm.None{}, Refuse(structs.KindInvalid, "TagLimitExceeded", "A resource can have %d tags.", MaxTags)
	case len(values) == 0:
		tagTable.Delete(tx, r.Resource.key(), string(r.ProjectID))
	default:
		tagTable.Put(tx, &Tags{Resource: r.Resource, ProjectID: r.ProjectID, Values: values})
	}
	return fsm.None{}, nil
})
