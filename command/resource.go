package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// resource describes one kind of thing in an OpenStack API. With it, the functions of
// resource_commands.go make the usual commands, and the shell completes names.
type resource struct {
	word string // its parent command: "server-group"
	noun string // in messages: "server group"
	api  func(*connection) (*service, error)
	path string // of the collection, below the API's endpoint
	// one and many are the keys around an item and around a list. Without one, items have no wrapper.
	one, many string
	detail    bool   // path lists only ids and names, and path/detail the rest
	ownPath   string // lists what the user may see, if path is forbidden
	// idKey and nameKey replace "id" and "name".
	idKey, nameKey string
	// byName returns the query that narrows the list to a name. Default: name=NAME. Without a name
	// it returns the query for all that the user can name.
	byName func(name string) url.Values
	// ofProject says that the API shows administrators the items of all projects. Lists and names
	// then mean those of the token's project, and shared and external ones.
	ofProject bool
	// allProjects is the query with which the other APIs list the items of all projects.
	allProjects url.Values
	// anyPrefix accepts the shortest prefixes of ids, and those of all projects.
	anyPrefix bool
	anyCase   bool // the API ignores the case of names
	// enrich, if set, adds fields to items before the usual commands print them.
	enrich func(context.Context, *request, []record) error
}

var allTenants = url.Values{"all_tenants": {"true"}}

// resources has all resources by their word.
var resources = map[string]*resource{}

func newResource(r resource) *resource {
	r.idKey, r.nameKey = cmp.Or(r.idKey, "id"), cmp.Or(r.nameKey, "name")
	resources[r.word] = &r
	return &r
}

// record is an item as the API has sent it.
type record map[string]json.RawMessage

// text returns a field that is a string, or "".
func (r record) text(key string) (text string) {
	_ = json.Unmarshal(r[key], &text)
	return text
}

// into decodes the item into a type of the SDK.
func (r record) into(value any) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, value)
}

// object is a JSON object in a request.
type object = map[string]any

// given returns the object without its empty strings, so that the API's defaults apply.
func given(o object) object {
	maps.DeleteFunc(o, func(_ string, value any) bool { return value == "" })
	return o
}

// label names an item in messages.
func (r *resource) label(item record) string {
	id, name := item.text(r.idKey), item.text(r.nameKey)
	if name == "" || name == id {
		return r.noun + " " + printable(id)
	}
	return fmt.Sprintf("%s %s (%s)", r.noun, printable(name), printable(id))
}

// at returns the path of an item, and of what is below it.
func (r *resource) at(id string, below ...string) string {
	return strings.Join(append([]string{r.path, url.PathEscape(id)}, below...), "/")
}

// send makes a request whose body and answer are one item.
func (r *resource) send(ctx context.Context, in *service, method, path string, fields object) (record, error) {
	var body any
	if fields != nil {
		if body = fields; r.one != "" {
			body = object{r.one: fields}
		}
	}
	var answer record
	if err := in.call(ctx, method, path, body, &answer); err != nil {
		return nil, err
	}
	return r.unwrap(answer), nil
}

func (r *resource) unwrap(outer record) record {
	var inner record
	if json.Unmarshal(outer[r.one], &inner) != nil || inner == nil {
		return outer
	}
	return inner
}

func (r *resource) get(ctx context.Context, in *service, id string) (record, error) {
	return r.send(ctx, in, http.MethodGet, r.at(id), nil)
}

func (r *resource) create(ctx context.Context, in *service, fields object) (record, error) {
	return r.send(ctx, in, http.MethodPost, r.path, fields)
}

func (r *resource) remove(ctx context.Context, in *service, item record) error {
	return in.call(ctx, http.MethodDelete, r.at(item.text(r.idKey)), nil, nil)
}

// list returns the items of all pages. Only with full are all their fields certain to be there.
func (r *resource) list(ctx context.Context, in *service, query url.Values, full bool) ([]record, error) {
	path := r.path + pick(full && r.detail, "/detail", "")
	all := []record{}
	for {
		var page record
		err := in.call(ctx, http.MethodGet, strings.TrimSuffix(path+"?"+query.Encode(), "?"), nil, &page)
		if cloud.IsStatus(err, http.StatusForbidden) && r.ownPath != "" && path != r.ownPath {
			path = r.ownPath
			continue
		}
		if err != nil {
			return nil, err
		}
		var items []record
		if err := json.Unmarshal(page[r.many], &items); err != nil {
			return nil, fmt.Errorf("decode the list of %ss: %w", r.noun, err)
		}
		for _, item := range items {
			if !r.ofProject || in.project == "" || item.text("project_id") == in.project ||
				string(item["shared"]) == "true" || string(item["router:external"]) == "true" {
				all = append(all, r.unwrap(item))
			}
		}
		next, err := url.Parse(r.nextPage(page))
		if err != nil || next.RawQuery == "" || len(items) == 0 {
			return all, err
		}
		query = next.Query() // not its host, which must not get the token
	}
}

// nextPage returns the URL of the next page in the form of any API, or "".
func (r *resource) nextPage(page record) string {
	var links []struct{ Rel, Href string }
	_ = json.Unmarshal(page[r.many+"_links"], &links)
	for _, link := range links {
		if link.Rel == "next" {
			return link.Href
		}
	}
	var identity record
	_ = json.Unmarshal(page["links"], &identity)
	return cmp.Or(page.text("next"), identity.text("next"))
}

// await requests an item until done returns true or an error, and shows its status meanwhile. done
// gets nil when the item is gone.
func (q *request) await(ctx context.Context, r *resource, in *service, id, doing string,
	done func(record) (bool, error)) (record, error) {
	p := startProgress(q.Err, q.Terminal)
	defer p.Stop()
	backoff := wait.Backoff{Min: 20 * time.Millisecond, Max: lookWithout}
	for {
		item, err := r.get(ctx, in, id)
		if err == nil || cloud.IsStatus(err, http.StatusNotFound) {
			p.Say("%s: %s", doing, cmp.Or(item.text("status"), item.text("provisioning_status"), "gone"))
			if finished, err := done(item); finished || err != nil {
				if err != nil && (r == volumeResource || r == snapshotResource) {
					err = q.withVolumeMessage(ctx, cmp.Or(item.text("volume_id"), id), err)
				}
				return item, err
			}
		} else if ctx.Err() == nil {
			return nil, err
		}
		if !backoff.Sleep(ctx) {
			p.Note("No longer waiting; the work goes on. `kilonova %s status %s` shows its state.", r.word, id)
			return nil, ctx.Err()
		}
	}
}

// becomes returns a check for await. The item must end in one of the statuses of goal, where "" is
// gone, and may have those of meanwhile before. Both are separated by "|".
func (r *resource) becomes(goal, meanwhile string) func(record) (bool, error) {
	return func(item record) (bool, error) {
		switch status := item.text("status"); {
		case isOneOf(status, goal):
			return true, nil
		case item == nil:
			return false, fmt.Errorf("the %s was deleted", r.noun)
		case !isOneOf(status, meanwhile):
			return false, fmt.Errorf("the %s ended as %s; `kilonova %s status %s` shows it", r.noun, status, r.word,
				item.text(r.idKey))
		}
		return false, nil
	}
}

func isOneOf(word, choices string) bool { return slices.Contains(strings.Split(choices, "|"), word) }
