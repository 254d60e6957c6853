package ec2

import (
	"bytes"
	"context"
	"encoding/xml"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const xmlType = "text/xml;charset=UTF-8"

// call is one request.
type call struct {
	*Options
	ctx     context.Context // pass it to the services
	caller  policy.Caller
	project structs.ProjectID
	request *httpapi.Request
	access  string // the access key
	dryRun  bool
	token   string // the client token, or ""

	snapshot state.Reader
	batch    *fsm.Batch // while a change is made
}

// state returns the state of the request, with the changes that it has made so far.
func (c *call) state() state.Reader {
	if c.batch != nil {
		return c.batch.State()
	}
	return c.snapshot
}

func (c *call) account() string { return ec2s.AccountID(c.project) }

func (c *call) now() structs.Time { return structs.TimeOf(c.Verifier.Now()) }

func (c *call) arn(resourceType, id string) string {
	return "arn:aws:ec2:" + c.Region + ":" + c.account() + ":" + resourceType + "/" + id
}

var errDryRun = aws.Errorf(http.StatusPreconditionFailed, "DryRunOperation",
	"Request would have succeeded, but DryRun flag is set.")

// atomically makes one fsm.Batch of what change proposes, and afterwards has c.state include it. It calls
// change again if the commit meets a concurrent change. A dry run commits nothing and returns errDryRun.
func (c *call) atomically(change func() error) error {
	ctx := c.ctx
	_, err := fsm.Retry(ctx, c.Core, func(r state.Reader) (none fsm.None, err error) {
		c.ctx, c.batch = fsm.Begin(ctx, r)
		defer func() { c.ctx, c.batch = ctx, nil }()
		if err := change(); err != nil {
			return none, err
		}
		if c.dryRun {
			return none, errDryRun
		}
		return none, c.batch.Commit(ctx, c.Core)
	})
	if err == nil {
		c.snapshot, err = c.Core.Read(ctx)
	}
	return err
}

// action is one of EC2's actions.
type action struct {
	name   string
	writes bool
	// rule is that of the OpenStack route that does the same. It is checked for the caller's project first.
	rule  *policy.Rule
	input reflect.Type
	run   func(c *call, params url.Values) (any, error)
	codes map[structs.Kind]string
	note  string
}

var actions = map[string]*action{}

// define registers an action whose parameters fill an In, and whose answer has the fields of an Out.
func define[In, Out any](name string, rule *policy.Rule, writes bool,
	run func(*call, *In, url.Values) (Out, error)) *action {
	if actions[name] != nil {
		panic("ec2: two actions " + name)
	}
	actions[name] = &action{name: name, rule: rule, writes: writes, input: reflect.TypeFor[In](),
		codes: map[structs.Kind]string{}, run: func(c *call, params url.Values) (any, error) {
			in := new(In)
			if err := decodeForm(params, in); err != nil {
				return nil, err
			}
			return run(c, in, params)
		}}
	return actions[name]
}

// read registers an action that changes nothing.
func read[In, Out any](name string, rule *policy.Rule, answer func(*call, *In) (Out, error)) *action {
	return define(name, rule, false, func(c *call, in *In, _ url.Values) (Out, error) {
		out, err := answer(c, in)
		if err == nil && c.dryRun {
			err = errDryRun
		}
		return out, err
	})
}

// write registers an action that is done atomically. Its answer is computed before the commit.
func write[In, Out any](name string, rule *policy.Rule, change func(*call, *In) (Out, error)) *action {
	return define(name, rule, true, func(c *call, in *In, _ url.Values) (out Out, err error) {
		err = c.atomically(func() (err error) {
			out, err = change(c, in)
			return err
		})
		return out, err
	})
}

// create registers an action whose answer is about resources that it makes. change is done atomically and
// returns their ids. answer is called after the commit, and alone if a client token repeats the request.
func create[In, Out any](name string, rule *policy.Rule, change func(*call, *In) ([]string, error),
	answer func(c *call, in *In, ids []string) (Out, error)) *action {
	return define(name, rule, true, func(c *call, in *In, params url.Values) (out Out, err error) {
		t := &ec2s.ClientToken{ProjectID: c.project, Action: name, Token: c.token, At: c.now(),
			Hash: awssign.Hash([]byte(params.Encode()))}
		err = c.atomically(func() (err error) {
			if old := t.Earlier(c.state()); old != nil {
				if t.IDs = old.IDs; old.Hash != t.Hash {
					return refuse("IdempotentParameterMismatch", "The client token was used with other parameters.")
				}
				return nil
			}
			if t.IDs, err = change(c, in); err == nil && t.Token != "" {
				_, err = ec2s.TokenUse.Propose(c.ctx, c.Core, t)
				c.batch.LastFirst() // or a concurrent repetition would fail for a name that is taken
			}
			return err
		})
		if err != nil {
			return out, err
		}
		return answer(c, in, t.IDs)
	})
}

// on sets the code for the services' errors of a kind.
func (a *action) on(kind structs.Kind, code string) *action {
	a.codes[kind] = code
	return a
}

// differs says for the manual how the action differs from AWS's.
func (a *action) differs(note string) *action {
	a.note = note
	return a
}

// Notes returns how an action differs from AWS's, and the parameters that must have their default.
func Notes(name string) string {
	if ssmActions[name] != nil {
		return "Of SSM. A parameter is the [name of an image](../aws.md#find-an-image-by-ssm)."
	}
	a := actions[name]
	if a == nil {
		return ""
	}
	notes := []string{a.note}
	if fixed := fixedParameters(a.input, ""); len(fixed) > 0 {
		notes = append(notes, "Only the default: "+strings.Join(fixed, ", ")+".")
	}
	return strings.TrimSpace(strings.Join(notes, " "))
}

// protocolParameters are no parameters of an action.
var protocolParameters = []string{"Action", "Version", "AWSAccessKeyId", "Signature", "SignatureMethod",
	"SignatureVersion", "Timestamp", "Expires", "DryRun", "ClientToken"}

func (a *action) route(o *Options) httpapi.Route {
	route := httpapi.Route{Method: http.MethodGet, Action: a.name, Rule: a.rule}
	if a.writes {
		route.Method = http.MethodPost
	}
	route.Handler = func(r *httpapi.Request) (any, error) {
		out, err := a.serve(o, r)
		if err != nil {
			return nil, preferMalformed(r.Opened.(url.Values), a.translate(err))
		}
		return encode(a.name, r.RequestID, out)
	}
	return route
}

func (a *action) serve(o *Options, r *httpapi.Request) (out any, err error) {
	params := r.Opened.(url.Values)
	var common struct {
		DryRun      bool
		ClientToken string
	}
	if err := decodeForm(pick(params, "DryRun", "ClientToken"), &common); err != nil {
		return nil, err
	}
	if len(common.ClientToken) > 64 {
		return nil, invalid("A client token has at most 64 characters.")
	}
	if a.rule.ForTarget() {
		if err := r.Authorize(a.rule, r.Caller.Own()); err != nil {
			return nil, err
		}
	}
	c := &call{Options: o, ctx: r.Context(), caller: r.Caller, project: r.Caller.ProjectID, request: r,
		dryRun: common.DryRun, token: common.ClientToken, access: params.Get("AWSAccessKeyId")}
	// In EC2 the method does not tell whether a request makes the state grow.
	c.ctx = nomadlike.WithUserWrite(c.ctx)
	nomadlike.UserWriteOf(c.ctx).Admitted.Store(strings.HasPrefix(a.name, "Delete"))
	if !a.writes {
		if c.snapshot, err = o.Core.Read(c.ctx); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(params, func(name string, _ []string) bool {
		return slices.Contains(protocolParameters, name) || strings.HasPrefix(name, "X-Amz-")
	})
	return a.run(c, params)
}

func pick(params url.Values, names ...string) url.Values {
	picked := url.Values{}
	for _, name := range names {
		if params.Has(name) {
			picked[name] = params[name]
		}
	}
	return picked
}

// encode returns the answer of an action: requestId, then the fields of out.
func encode(name, requestID string, out any) (httpapi.Document, error) {
	var b bytes.Buffer
	err := xml.NewEncoder(&b).EncodeElement(out, xml.StartElement{
		Name: xml.Name{Space: "http://ec2.amazonaws.com/doc/2016-11-15/", Local: name + "Response"}})
	start, fields, _ := bytes.Cut(b.Bytes(), []byte(">"))
	return httpapi.Document{Type: xmlType,
		Body: slices.Concat([]byte(xml.Header), start, []byte("><requestId>"+requestID+"</requestId>"), fields)}, err
}

// done is the answer of most changes.
type done struct {
	Return bool `xml:"return"`
}

func result(err error) (done, error) { return done{true}, err }

// timestamp returns a time as EC2 writes it.
func timestamp(t structs.Time) string {
	return t.Time().UTC().Format("2006-01-02T15:04:05.000Z")
}

// submit proposes a command that has no result.
func submit[Request any](c *call, command fsm.Command[Request, fsm.None], r *Request) error {
	_, err := command.Propose(c.ctx, c.Core, r)
	return err
}
