package job

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var shownHash = regexp.MustCompile(`^sha256:[0-9a-f]{16}$`)

// sourceOf returns the JSON of a spec with hashes in place of what readers must not see: user data, commands,
// variables and the contents of files.
func sourceOf(spec *api.JobSpec, salt string) []byte {
	hash := func(salt, text string) string {
		if text == "" {
			return ""
		}
		return fmt.Sprintf("sha256:%.8x", sha256.Sum256([]byte(salt+text)))
	}
	shown := *spec
	shown.Groups, shown.Source = slices.Clone(spec.Groups), nil
	for i := range shown.Groups {
		g := &shown.Groups[i]
		g.UserData = hash("", g.UserData) // as in the versions of earlier releases
		if g.Command != nil {
			g.Command = api.Command{hash(salt, commandText(g.Command))}
		}
		g.Env, g.Files = maps.Clone(g.Env), slices.Clone(g.Files)
		for name, value := range g.Env {
			g.Env[name] = hash(salt, value)
		}
		for n, f := range g.Files {
			g.Files[n].OnChange = hash(salt, f.OnChange)
			if f.Content != nil {
				g.Files[n].Content = new(hash(salt, *f.Content))
			}
		}
	}
	text, _ := json.Marshal(shown) // it has only texts and numbers
	return text
}

// Source returns the spec of a version as it was submitted, with the hashes of sourceOf.
func Source(v *jobs.Version) (spec api.JobSpec) {
	_ = json.Unmarshal(v.Source, &spec) // sourceOf has written it
	return spec
}

// Changes returns the differences between the files of two versions, and the names that mean something
// else in the second. old may be nil.
func Changes(caller policy.Caller, old, v *jobs.Version) []api.JobChange {
	changes, before, after := []api.JobChange{}, attributes(old), attributes(v)
	keys := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.SortFunc(keys, func(a, b attribute) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.name, b.name))
	})
	for _, key := range slices.Compact(keys) {
		was, is := old.Group(key.group), v.Group(key.group)
		c := api.JobChange{Group: key.group, Attribute: key.name, Old: before[key], New: after[key]}
		if key.group != "" && key.name != "" && (was == nil || is == nil) {
			continue
		}
		if c.Old == c.New && was != nil {
			c.Old, c.New = c.Old+meaning(was, key.name), c.New+meaning(is, key.name)
		}
		c.Class = classOf(key.name, was, is).String()
		if strings.HasPrefix(key.name, "file ") && strings.HasSuffix(key.name, `"`) && c.Old != "" && c.New != "" {
			continue // the block has only moved
		}
		if strings.HasPrefix(key.name, "volume ") && strings.HasSuffix(key.name, `"`) && c.Old != "" && c.New != "" {
			c.Class = jobs.NoChange.String() // a slot finds its volumes by their names, in any order
		}
		if c.Old != c.New {
			changes = append(changes, detailed(caller, c, old, v))
		}
	}
	return changes
}

// meaning returns the id or key that an attribute of a group stands for, in brackets, or "".
func meaning(g *jobs.Group, name string) string {
	switch name {
	case "image":
		return fmt.Sprintf(" (%s)", g.Template.ImageID)
	case "flavor":
		return fmt.Sprintf(" (%s)", g.Template.FlavorID)
	case "key":
		return fmt.Sprintf(" (sha256:%.8x)", sha256.Sum256([]byte(g.Template.PublicKey)))
	}
	for _, f := range g.Files() {
		if name == fileAttribute(&f, "secret") {
			return fmt.Sprintf(" (version %d)", f.SecretVersion)
		}
	}
	return ""
}

// classOf returns the class of a change of an attribute such as `image` or `volume "data".size`. The groups are
// nil for an attribute of the job.
func classOf(name string, was, is *jobs.Group) jobs.Class {
	block, rest, labelled := strings.Cut(name, " ")
	block, _, _ = strings.Cut(block, ".")
	switch ofProgram := slices.Contains([]string{"command", "user", "env", "file"}, block); {
	case ofProgram && was.Template.Runner != is.Template.Runner:
		return classes["runner"]
	case ofProgram, name == "key" && is.Template.Runner:
		return classes["program"]
	case name == "config_drive" && is.Template.Runner, block == "balancer":
		return jobs.NoChange
	}
	if _, inner, ok := strings.Cut(rest, `".`); labelled && ok {
		return classes[inner]
	}
	return classes[block]
}

// attribute names a value in a file. The name of a group itself is "".
type attribute struct{ group, name string }

func attributes(v *jobs.Version) map[attribute]string {
	all := map[attribute]string{}
	var top map[string]any
	if v == nil || json.Unmarshal(v.Source, &top) != nil {
		return all
	}
	groups, _ := top["groups"].([]any)
	delete(top, "groups")
	flatten(all, "", "", top)
	for _, g := range groups {
		body, _ := g.(map[string]any)
		name, _ := body["name"].(string)
		all[attribute{name, ""}] = name
		flatten(all, name, "", body)
	}
	return all
}

// flatten adds the attributes of a block and of the blocks in it.
func flatten(all map[attribute]string, group, prefix string, block map[string]any) {
	for key, value := range block {
		list, _ := value.([]any)
		inner, isBlock := value.(map[string]any)
		isMap := prefix == "metadata." || prefix == "hints." || prefix == "env." || prefix == "parameterized.defaults."
		switch {
		case !isMap && (key == "name" || key == "attribute"), key == "path" && strings.HasPrefix(prefix, "file "):
		case isBlock:
			flatten(all, group, prefix+key+".", inner)
		case len(list) > 0 && isObject(list[0]):
			kind, seen := strings.TrimSuffix(strings.Replace(key, "ies", "y", 1), "s"), map[string]bool{}
			for i, item := range list {
				body, _ := item.(map[string]any)
				label := fmt.Sprintf("%s %q", kind, cmp.Or(body["name"], body["attribute"], body["path"]))
				if seen[label] {
					label = fmt.Sprintf("%s %d %q", kind, i+1, cmp.Or(body["name"], body["attribute"], body["path"]))
				}
				seen[label], all[attribute{group, label}] = true, fmt.Sprint("block ", i+1)
				flatten(all, group, label+".", body)
			}
		default:
			text, isText := value.(string)
			if encoded, _ := json.Marshal(value); !isText || text == "" {
				text = string(encoded)
			}
			all[attribute{group, prefix + key}] = text
		}
	}
}

func isObject(v any) bool {
	_, ok := v.(map[string]any)
	return ok
}
