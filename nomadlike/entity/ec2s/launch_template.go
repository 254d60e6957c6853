package ec2s

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MaxTemplateVersions is the most versions that all launch templates of a project have together.
const MaxTemplateVersions = 1000

// Template is a launch template. It has at least its default version.
type Template struct {
	structs.Meta
	ID        string            `codec:"id"` // a UUID
	ProjectID structs.ProjectID `codec:"p"`
	Name      string            `codec:"n"`
	Default   int64             `codec:"d"`
	Last      int64             `codec:"l"` // the highest number that a version has ever had
	UserID    structs.UserID    `codec:"u"`
	CreatedAt structs.Time      `codec:"at"`
}

// TemplateVersion has parameters for new instances. It is constant.
type TemplateVersion struct {
	structs.Meta
	TemplateID  string            `codec:"id"`
	Number      int64             `codec:"num"`
	ProjectID   structs.ProjectID `codec:"p"`
	Description string            `codec:"d,omitempty"`
	Parameters  []byte            `codec:"par"` // of RunInstances, as a query; they include the user data
	UserID      structs.UserID    `codec:"u"`
	CreatedAt   structs.Time      `codec:"at"`
}

// TemplateAddRequest adds the version after a template's Last; with another number the error is
// structs.IsChanged. Version 1 creates the template with the Name, which is unique in the project.
type TemplateAddRequest struct {
	Name    string          `codec:"n,omitempty"`
	Version TemplateVersion `codec:"v"`
}

// TemplateChangeRequest changes or deletes a template. If the template or a version is missing, or the default
// version would be deleted, the error is structs.IsChanged.
type TemplateChangeRequest struct {
	ID      string  `codec:"id"`
	Default int64   `codec:"d,omitempty"`  // 0 keeps it
	Remove  []int64 `codec:"rm,omitempty"` // versions
	Delete  bool    `codec:"del,omitempty"`
}

var (
	templateTable = state.NewTable("ec2_launch_templates", func(t *Template) []string { return []string{t.ID} },
		state.NewIndex("name", func(t *Template, keys *state.Keys) { keys.Add(string(t.ProjectID), t.Name) }))
	templateVersionTable = state.NewTable("ec2_launch_template_versions",
		func(v *TemplateVersion) []string {
			return []string{v.TemplateID, state.NewestFirst(structs.Time(v.Number))}
		},
		state.NewIndex("project", func(v *TemplateVersion, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))
)

func init() {
	Taggable("ec2_launch_templates")
	identities.OnProjectPurge(func(tx *state.Txn, id structs.ProjectID) {
		for _, t := range slices.Collect(Templates(tx, id)) {
			deleteTemplate(tx, t.ID)
		}
	})
}

// Templates iterates over the templates of a project.
func Templates(r state.Reader, p structs.ProjectID) iter.Seq[*Template] {
	return templateTable.Scan(r, "name", string(p))
}

// TemplateByName returns a template, or nil.
func TemplateByName(r state.Reader, p structs.ProjectID, name string) *Template {
	return templateTable.First(r, "name", string(p), name)
}

// Version returns a version of the template, or nil.
func (t *Template) Version(r state.Reader, number int64) *TemplateVersion {
	return templateVersionTable.Get(r, t.ID, state.NewestFirst(structs.Time(number)))
}

// Versions iterates over the versions of the template, newest first.
func (t *Template) Versions(r state.Reader) iter.Seq[*TemplateVersion] {
	return templateVersionTable.Scan(r, "id", t.ID)
}

// Latest returns the newest version of the template.
func (t *Template) Latest(r state.Reader) *TemplateVersion {
	return templateVersionTable.First(r, "id", t.ID)
}

func deleteVersion(tx *state.Txn, id string, number int64) *TemplateVersion {
	return templateVersionTable.Delete(tx, id, state.NewestFirst(structs.Time(number)))
}

func deleteTemplate(tx *state.Txn, id string) {
	for _, v := range slices.Collect(templateTable.Delete(tx, id).Versions(tx)) {
		deleteVersion(tx, id, v.Number)
	}
}

var errTemplateChanged = structs.Changedf("Another request has changed the launch template.")

// TemplateAdd adds a version to a launch template.
var TemplateAdd = fsm.RegisterOnce(534, "ec2-template-add", addVersion)

func addVersion(tx *state.Txn, r *TemplateAddRequest) (fsm.None, error) {
	v := &r.Version
	t := Template{ID: v.TemplateID, ProjectID: v.ProjectID, Name: r.Name, Default: 1, UserID: v.UserID,
		CreatedAt: v.CreatedAt}
	if old := templateTable.Get(tx, v.TemplateID); old != nil {
		t = *old
	}
	switch t.Last++; {
	case v.Number != t.Last:
		return fsm.None{}, errTemplateChanged
	case v.Number == 1 && TemplateByName(tx, t.ProjectID, t.Name) != nil:
		return fsm.None{}, Refuse(structs.KindConflict, "InvalidLaunchTemplateName.AlreadyExistsException",
			"Launch template name already in use.")
	case state.Count(templateVersionTable, tx, "project", string(t.ProjectID)) >= MaxTemplateVersions:
		return fsm.None{}, Refuse(structs.KindQuota, "LaunchTemplateLimitExceeded",
			"The launch templates of a project can have %d versions together.", MaxTemplateVersions)
	}
	templateTable.Put(tx, &t)
	templateVersionTable.Put(tx, v)
	return fsm.None{}, nil
}

// TemplateChange changes or deletes a launch template.
var TemplateChange = fsm.RegisterOnce(535, "ec2-template-change",
	func(tx *state.Txn, r *TemplateChangeRequest) (fsm.None, error) {
		old := templateTable.Get(tx, r.ID)
		if old == nil {
			return fsm.None{}, errTemplateChanged
		}
		if r.Delete {
			deleteTemplate(tx, r.ID)
			return fsm.None{}, nil
		}
		t := *old
		t.Default = cmp.Or(r.Default, t.Default)
		for _, number := range r.Remove {
			if deleteVersion(tx, t.ID, number) == nil {
				return fsm.None{}, errTemplateChanged
			}
		}
		if t.Version(tx, t.Default) == nil {
			return fsm.None{}, errTemplateChanged
		}
		templateTable.Put(tx, &t)
		return fsm.None{}, nil
	})
