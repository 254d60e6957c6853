package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

// request is one run of a command about a resource, after the login.
type request struct {
	*session
	*connection
	in   *service // the resource's API
	args []string
	// destroys says that the command loses data, so that a missing name such as db01 must not count as
	// the beginning of an id.
	destroys bool
	// deletedOwners lets the whole id of a deleted project or user stand for a record without other fields.
	deletedOwners bool
}

// safePrefix is the length of the shortest prefix of an id for a command that destroys.
const safePrefix = 6

// command completes a definition for a command of the resource, and logs in before run. d.name is
// the verb.
func (r *resource) command(d definition, run func(context.Context, *request) error) *definition {
	destroys := isOneOf(d.name, "delete|rebuild")
	d.name, d.agent = r.word+" "+d.name, true
	d.usage = cmp.Or(d.usage, "[options]")
	d.run = func(ctx context.Context, s *session, args []string) error {
		c, err := s.connect(ctx)
		if err != nil {
			return err
		}
		in, err := r.api(c)
		if err != nil {
			return err
		}
		return run(ctx, &request{session: s, connection: c, in: in, args: args, destroys: destroys})
	}
	return &d
}

// idOf returns the id of an item of any resource, and "" for "".
func (c *connection) idOf(ctx context.Context, r *resource, asked string) (string, error) {
	if asked == "" {
		return "", nil
	}
	in, err := r.api(c)
	if err != nil {
		return "", err
	}
	item, err := c.locate(ctx, r, in, asked)
	return item.text(r.idKey), err
}

// each finds the items that are asked for, and then calls the steps: the first for all items, then
// the next. So the first can start work that the second waits for. An error ends only the steps of its
// item.
func (q *request) each(ctx context.Context, r *resource, asked []string, steps ...func(record) error) error {
	in, err := r.api(q.connection)
	if err != nil {
		return err
	}
	var failure error
	failed := func(prefix string, err error) bool {
		if err != nil {
			if failure = err; len(asked) > 1 && ctx.Err() == nil {
				q.notef("Error: %s%v", prefix, err)
				failure = exitError(ExitFailed)
			}
		}
		return err != nil
	}
	var items []record
	for _, name := range asked {
		item, err := q.locate(ctx, r, in, name)
		if q.deletedOwners && errors.As(err, new(missingError)) && uuids.Valid(name) {
			item, err = record{r.idKey: []byte(strconv.Quote(name))}, nil
		}
		if err == nil && q.destroys && len(name) < safePrefix && name != item.text(r.idKey) &&
			!strings.EqualFold(name, item.text(r.nameKey)) {
			err = fmt.Errorf("no %s is named %q; for %s give %d characters of its id", r.noun, name, r.label(item),
				safePrefix)
		}
		same := func(other record) bool { return other.text(r.idKey) == item.text(r.idKey) }
		if !failed("", err) && !slices.ContainsFunc(items, same) {
			items = append(items, item)
		}
	}
	for _, step := range steps {
		items = slices.DeleteFunc(items, func(item record) bool {
			if r == instanceResource {
				q.enter(in, item)
			}
			return failed("", ctx.Err()) || failed(r.label(item)+": ", step(item))
		})
	}
	return failure
}

// listCommand returns `WORD list`.
func listCommand[V any](r *resource, prose string) *definition {
	var allProjects bool
	d := definition{name: "list", synopsis: "List " + r.plural(), prose: prose, output: true}
	if r.ofProject || r.allProjects != nil {
		d.flags = func(set *flag.FlagSet) { allProjectsFlag(set, r, &allProjects) }
	}
	return r.command(d, func(ctx context.Context, q *request) error {
		if allProjects {
			q.in.project, q.allProjects = "", true
		}
		items, err := r.list(ctx, q.in, pick(allProjects, r.allProjects, nil), true)
		if err == nil {
			err = q.enrich(ctx, r, items...)
		}
		if err != nil {
			return err
		}
		return printList[V](q.session, items)
	})
}

func (q *request) enrich(ctx context.Context, r *resource, items ...record) error {
	if r.enrich == nil {
		return nil
	}
	return r.enrich(ctx, q, items)
}

func allProjectsFlag(set *flag.FlagSet, r *resource, value *bool) {
	set.BoolVar(value, "all-projects", false, "List "+r.plural()+" of all projects; for administrators")
}

// statusCommand returns `WORD status`.
func statusCommand[V any](r *resource) *definition {
	d := definition{name: "status", usage: "[options] ID|NAME", synopsis: "Show " + withArticle(r.noun), output: true,
		prose: "Shows " + withArticle(r.noun) + ", with the fields that its list leaves out.", min: 1, max: 1}
	return r.command(d, func(ctx context.Context, q *request) error {
		return q.each(ctx, r, q.args, func(item record) error {
			if err := q.enrich(ctx, r, item); err != nil {
				return err
			}
			return printDetails[V](q.session, item)
		})
	})
}

// createCommand returns `WORD create NAME`. fields returns the item to send, without its name.
func createCommand[V any](r *resource, d definition,
	fields func(context.Context, *request) (object, error)) *definition {
	d.name, d.usage, d.output = "create", cmp.Or(d.usage, "[options] NAME"), true
	d.synopsis, d.min, d.max = "Create "+withArticle(r.noun), max(d.min, 1), max(d.max, 1)
	return r.command(d, func(ctx context.Context, q *request) error {
		o, err := fields(ctx, q)
		if err != nil {
			return err
		}
		item, err := q.createNamed(ctx, r, o)
		if err != nil {
			return err
		}
		return printItem[V](q.session, r, item)
	})
}

// createNamed creates an item with the name in the first argument.
func (q *request) createNamed(ctx context.Context, r *resource, fields object) (record, error) {
	fields[r.nameKey] = q.args[0]
	item, err := r.create(ctx, q.in, given(fields))
	if err == nil {
		q.warnOfNamesakes(ctx, r, q.in, q.args[0])
	}
	return item, err
}

// warnOfNamesakes tells the user if the name of a new item is not enough to find it.
func (s *session) warnOfNamesakes(ctx context.Context, r *resource, in *service, name string) {
	if named, _ := r.named(ctx, in, name); len(named) > 1 {
		s.notef("Warning: %d %ss are named %q, so commands need their ids.", len(named), r.noun, name)
	}
}

// deleteCommand returns `WORD delete`. remove replaces the plain request, if it is not nil.
func deleteCommand(r *resource, prose string, remove func(context.Context, *request, record) error) *definition {
	d := definition{name: "delete", usage: "[options] ID|NAME...", synopsis: "Delete " + r.plural(), min: 1, max: -1,
		prose: prose + " There is no confirmation."}
	if remove == nil {
		remove = func(ctx context.Context, q *request, item record) error { return r.remove(ctx, q.in, item) }
	}
	return r.command(d, func(ctx context.Context, q *request) error {
		return q.each(ctx, r, q.args, func(item record) error {
			q.noteDependents(ctx, r, item)
			err := remove(ctx, q, item)
			if err == nil {
				q.notef("Deleted: %s.", r.label(item))
			}
			return err
		})
	})
}

func (r *resource) plural() string {
	if stem, ok := strings.CutSuffix(r.noun, "cy"); ok {
		return stem + "cies"
	}
	return r.noun + "s"
}

func withArticle(noun string) string {
	return pick(strings.ContainsAny(noun[:1], "aeio"), "an ", "a ") + noun
}

func descriptionFlag(set *flag.FlagSet, value *string) {
	set.StringVar(value, "description", "", "A `TEXT` for people")
}
