package commands_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// recorder extends a log until each command had an effect once and was refused once. It fills the
// requests of the commands that the log lacks with random values, most of them from the same fields
// of earlier records and requests. No random command may empty a table.
type recorder struct {
	t       *testing.T
	rnd     *rand.Rand
	store   *state.Store
	log     [][]byte
	now     structs.Time
	fresh   int                        // for values that are new
	seen    map[string][]reflect.Value // values by field or type
	ids     map[string][]reflect.Value // of the newest records, by the id's type and by the record's
	index   []uint64                   // where the newest records were changed
	rows    map[string]int             // by table
	applied map[fsm.Type]int           // entries that had an effect
	refused map[fsm.Type]int
	undone  map[fsm.Type]int // entries that would have emptied a table
	random  bool             // the commands that come now are random ones
	request string           // the type of the request that is being filled
}

func newRecorder(t *testing.T, seed uint64) *recorder {
	r := &recorder{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), store: state.NewStore(), seen: hints(),
		ids: map[string][]reflect.Value{}, rows: map[string]int{},
		applied: map[fsm.Type]int{}, refused: map[fsm.Type]int{}, undone: map[fsm.Type]int{}}
	r.store.OnCommit(func(_ uint64, changes []state.Change) {
		for _, c := range changes {
			switch {
			case c.Before == nil:
				r.rows[c.Table]++
			case c.After == nil:
				r.rows[c.Table]--
			}
			r.learn(reflect.ValueOf(c.After), "")
			if c.After != nil {
				r.learnID(reflect.ValueOf(c.After).Elem())
			} else {
				r.forgetID(reflect.ValueOf(c.Before).Elem())
			}
		}
	})
	return r
}

// hints are values that commands ask for and that would not be guessed.
func hints() map[string][]reflect.Value {
	return map[string][]reflect.Value{
		"Visibility string": {reflect.ValueOf("shared")},
		"Type string":       {reflect.ValueOf("totp")},
	}
}

// newest is how many ids and indexes are remembered of each kind: requests that speak of the same
// new record are likely then.
const newest = 4

func (r *recorder) learnID(row reflect.Value) {
	r.index = append(r.index, row.FieldByName("ModifyIndex").Uint())
	r.index = r.index[max(0, len(r.index)-newest):]
	id := row.FieldByName("ID")
	if !id.IsValid() {
		return
	}
	for _, k := range []string{id.Type().Name(), row.Type().Name()} {
		r.ids[k] = append(slices.DeleteFunc(r.ids[k], func(v reflect.Value) bool { return v.Equal(id) }), id)
		r.ids[k] = r.ids[k][max(0, len(r.ids[k])-newest):]
	}
}

func (r *recorder) forgetID(row reflect.Value) {
	if id := row.FieldByName("ID"); id.IsValid() {
		for _, k := range []string{id.Type().Name(), row.Type().Name()} {
			r.ids[k] = slices.DeleteFunc(r.ids[k], func(v reflect.Value) bool { return v.Equal(id) })
		}
	}
}

// idFor returns the id of a record that a field of a request may mean, by the field's type, its
// name or the request's.
func (r *recorder) idFor(t reflect.Type, field, request string) reflect.Value {
	vs := r.ids[t.Name()]
	if t.PkgPath() == "" {
		vs = r.ids[strings.TrimSuffix(field, "ID")]
		if field == "ID" {
			longest := ""
			for k := range r.ids {
				if strings.HasPrefix(request, k) && len(k) > len(longest) {
					longest = k
				}
			}
			vs = r.ids[cmp.Or(longest, "string")]
		}
	}
	if len(vs) == 0 {
		return reflect.Value{}
	}
	return vs[r.rnd.IntN(len(vs))]
}

// everyCommand returns a history that uses every operation and most entities.
func everyCommand(t *testing.T) *world {
	w := scenario(t)
	ids, err := w.create(2)
	require.NoError(t, err)
	w.fail = nil
	w.settle()
	_, err = w.start(ids[0], instances.OpLiveMigrate)
	require.NoError(t, err)
	w.schedule()
	require.NoError(t, w.signal(ids[0], instances.SignalAbort))
	w.everyEntity(ids[1])
	_, err = w.create(1) // its evaluation stays pending
	require.NoError(t, err)
	return w
}

// run applies the log and then random commands.
func (r *recorder) run(log [][]byte, rounds int) {
	for _, entry := range log {
		items, err := fsm.DecodeEntry(entry)
		require.NoError(r.t, err)
		for _, it := range items {
			req := fsm.NewRequest(it.Type)
			require.NoError(r.t, structs.Decode(it.Body, req))
			r.apply(it.Type, req)
		}
	}
	r.random = true
	for range rounds {
		for _, typ := range fsm.Types() {
			if r.applied[typ] == 0 || r.refused[typ] == 0 {
				req := fsm.NewRequest(typ)
				r.request = reflect.TypeOf(req).Elem().Name()
				r.fill(reflect.ValueOf(req).Elem(), "", 0)
				r.apply(typ, req)
			}
		}
	}
}

// A command with random content is applied or refused. It must not panic, for it would do so on
// every server, and again at each start.
func TestRandomCommandsDoNotPanic(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w := everyCommand(t)
	for seed := range uint64(3) {
		r := newRecorder(t, seed)
		r.now = w.now
		r.run(w.Log, 200)
	}
}

// commit proposes a command that must be accepted.
func commit[Req, Resp any](w *world, c fsm.Command[Req, Resp], req *Req) {
	_, err := c.Propose(context.Background(), w, req)
	require.NoError(w.t, err, c.Name)
}

// everyEntity proposes the commands whose requests have to agree with a record in more ways than
// random values do. Of each entity that it deletes it leaves another one.
func (w *world) everyEntity(active structs.InstanceID) {
	w.recordImages()
	w.recordIdentities()
	w.recordCompute(active)
	w.recordCatalog()
}

func (w *world) recordImages() {
	at := func(id structs.ImageID) uint64 { return images.GetImage(w.Store.Snapshot(), id).ModifyIndex }
	img := images.Image{ID: "image", Name: "image", ProjectID: "p", Status: images.ImageQueued, Visibility: "shared",
		CreatedAt: w.now}
	commit(w, images.ImageCreate, &images.ImageCreateRequest{Image: img})
	img.Name = "renamed"
	commit(w, images.ImageReplace, &images.ImageReplaceRequest{Image: img, IfIndex: at(img.ID)})
	img.Status = images.ImageSaving
	commit(w, images.ImageStore, &images.ImageStoreRequest{Image: img, IfIndex: at(img.ID)})
	img.Status = images.ImageImporting
	commit(w, images.ImageImportBegin, &images.ImageImportRequest{
		Image: img, IfIndex: at(img.ID), Task: images.ImageTask{
			ID: "task", ImageID: img.ID, Status: images.ImageTaskPending}})
	claim := tasks.ClaimRequest{Kind: images.ImportTask.Name, Subject: "task", Claim: steps.Claim{ServerID: "server"},
		Now: w.now}
	commit(w, tasks.Claim, &claim)
	commit(w, images.ImageTaskClaim, &images.ImageTaskClaimRequest{ID: "task", ServerID: "server", Now: w.now})
	t := tasks.Get(w.Store.Snapshot(), claim.Kind, claim.Subject)
	commit(w, tasks.Report, &tasks.ReportRequest{Kind: claim.Kind, Subject: claim.Subject, Now: w.now,
		Outcome: steps.Outcome{Step: t.Step, Attempt: t.Attempt, Generation: t.Generation, Retryable: true,
			Error: "the store is down", ErrorKind: structs.KindUnavailable}})
	commit(w, images.ImageTaskCreate, &images.ImageTaskCreateRequest{
		Task: images.ImageTask{ID: "ended", ImageID: img.ID, Status: images.ImageTaskSuccess}})
	commit(w, images.ImageTaskReap, &images.ImageTaskReapRequest{IDs: []structs.ImageTaskID{"ended"}})
	commit(w, images.ImageMirror, &images.ImageMirrorRequest{
		Image: images.Image{ID: "external", Status: images.ImageActive}})
	commit(w, images.ImageForget, &images.ImageForgetRequest{
		Images: []images.ImageVersion{{ID: "external", IfIndex: at("external")}}})
}

func (w *world) recordIdentities() {
	commit(w, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
		Domains:  []identities.Domain{{ID: "domain", Name: "domain", Enabled: true}},
		Projects: []identities.Project{{ID: "p", Name: "p", DomainID: "domain", Enabled: true}},
		Roles:    []identities.Role{{ID: "role", Name: "role"}},
		Users: []identities.User{{ID: "u", Name: "u", DomainID: "domain", Enabled: true},
			{ID: "v", Name: "v", DomainID: "domain", Enabled: true}}})
	commit(w, identities.GrantWrite, &identities.GrantWriteRequest{
		Grant: identities.Grant{RoleID: "role", UserID: "u", ProjectID: "p"}})
	uses := 2
	commit(w, identities.TrustCreate, &identities.TrustCreateRequest{
		Trust: identities.Trust{ID: "trust", TrustorID: "u", TrusteeID: "v", ProjectID: "p", RoleIDs: []structs.RoleID{
			"role"}, RemainingUses: &uses}})
	commit(w, identities.RoleWrite, &identities.RoleWriteRequest{Role: identities.Role{ID: "implied", Name: "implied"}})
	commit(w, identities.ImpliedRoleWrite, &identities.ImpliedRoleWriteRequest{
		ImpliedRole: identities.ImpliedRole{PriorID: "role", ImpliedID: "implied"}})
	commit(w, identities.TrustUse, &identities.TrustUseRequest{ID: "trust", At: w.now})
	for _, id := range []string{"app", "kept"} {
		commit(w, identities.ApplicationCredentialCreate, &identities.ApplicationCredentialCreateRequest{
			Credential: identities.ApplicationCredential{ID: id, Name: id, UserID: "u",
				ProjectID: "p", RoleIDs: []structs.RoleID{"role"}, AccessRules: []string{"rule-" + id}},
			Rules: []identities.AccessRule{
				{ID: "rule-" + id, UserID: "u", Service: "compute", Method: "GET", Path: "/v2.1/" + id}}})
	}
	commit(w, identities.ApplicationCredentialDelete, &identities.ApplicationCredentialDeleteRequest{ID: "app"})
	commit(w, identities.AccessRuleDelete, &identities.AccessRuleDeleteRequest{ID: "rule-app"})

	for _, id := range []string{"kept", "gone"} {
		commit(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: structs.ProjectID(id), Name: id, DomainID: "domain"}})
		commit(w, identities.UserWrite, &identities.UserWriteRequest{
			User: identities.User{ID: structs.UserID(id), Name: id, DomainID: "domain"}})
		commit(w, identities.RoleWrite, &identities.RoleWriteRequest{
			Role: identities.Role{ID: structs.RoleID(id), Name: id}})
		commit(w, identities.GroupWrite, &identities.GroupWriteRequest{
			Group: identities.Group{ID: structs.GroupID(id), Name: id, DomainID: "domain"}})
		commit(w, identities.IdentityPolicyWrite, &identities.IdentityPolicyWriteRequest{
			Policy: identities.IdentityPolicy{ID: id, Type: "application/json", Blob: []byte("{}")}})
		commit(w, identities.EndpointGroupWrite, &identities.EndpointGroupWriteRequest{
			Group: identities.EndpointGroup{ID: id, Name: id, Interface: "public"}})
		commit(w, identities.TrustCreate, &identities.TrustCreateRequest{
			Trust: identities.Trust{ID: id, TrustorID: "u", TrusteeID: "v", ProjectID: "p", RoleIDs: []structs.RoleID{
				"role"}}})
	}
	commit(w, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "gone"})
	commit(w, identities.UserDelete, &identities.UserDeleteRequest{ID: "gone"})
	commit(w, identities.RoleDelete, &identities.RoleDeleteRequest{ID: "gone"})
	commit(w, identities.GroupDelete, &identities.GroupDeleteRequest{ID: "gone"})
	commit(w, identities.IdentityPolicyDelete, &identities.IdentityPolicyDeleteRequest{ID: "gone"})
	commit(w, identities.EndpointGroupDelete, &identities.EndpointGroupDeleteRequest{ID: "gone"})
	commit(w, identities.TrustDelete, &identities.TrustDeleteRequest{ID: "gone"})
	commit(w, identities.CredentialWrite, &identities.CredentialWriteRequest{
		Credential: identities.Credential{ID: "totp", UserID: "u", Type: "totp", Blob: "MFRGG"}})
	commit(w, identities.TOTPUse, &identities.TOTPUseRequest{ID: "totp", Step: 7})
	commit(w, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
		Domains: []identities.Domain{{ID: "old", Name: "old"}}})
	commit(w, identities.DomainDelete, &identities.DomainDeleteRequest{ID: "old"})
}

func (w *world) recordCompute(active structs.InstanceID) {
	for _, id := range []string{"key", "kept"} {
		commit(w, instances.KeypairCreate, &instances.KeypairCreateRequest{
			Keypair: instances.Keypair{UserID: "u", Name: id}})
		commit(w, identities.RegionWrite, &identities.RegionWriteRequest{Region: identities.Region{ID: id}})
	}
	commit(w, identities.RegionDelete, &identities.RegionDeleteRequest{ID: "key"})
	commit(w, instances.KeypairDelete, &instances.KeypairDeleteRequest{UserID: "u", Name: "key"})
	for _, id := range []structs.ServerGroupID{"group", "spread"} {
		commit(w, instances.ServerGroupCreate, &instances.ServerGroupCreateRequest{
			Group: instances.ServerGroup{ID: id, Name: string(id), ProjectID: "p", UserID: "u",
				Policy: instances.PolicyAffinity}})
	}
	commit(w, instances.ServerGroupDelete, &instances.ServerGroupDeleteRequest{ID: "group"})
	for _, p := range []structs.ProjectID{"p", "q"} {
		commit(w, instances.QuotaUpdate, &instances.QuotaUpdateRequest{
			ProjectID: p, Set: map[string]int64{"instances": 20}})
	}
	commit(w, instances.QuotaDelete, &instances.QuotaDeleteRequest{ProjectID: "q"})
	host := instances.GetInstance(w.Store.Snapshot(), active).HostID
	for i, hash := range []string{"old", "new"} {
		commit(w, instances.ConsoleTokenCreate, &instances.ConsoleTokenCreateRequest{
			Token: instances.ConsoleToken{Hash: hash, InstanceID: active, HostID: host, Type: "novnc", Kind: "vnc",
				CreatedAt: w.now, ExpiresAt: w.now + structs.Time(i)}})
	}
	commit(w, instances.ConsoleTokenExpire, &instances.ConsoleTokenExpireRequest{Now: w.now, Limit: 1})
	for i, id := range []string{"kept", "gone"} {
		commit(w, instances.AggregateCreate, &instances.AggregateCreateRequest{UUID: id, Name: id, Now: w.now})
		if i == 0 {
			commit(w, instances.AggregateAddHost, &instances.AggregateHostRequest{ID: 1, HostID: host})
		}
		commit(w, commands.ImageCachingBegin, &instances.ImageCachingBeginRequest{
			ID: id, AggregateID: 1, Images: []structs.ImageID{"image"}, Now: w.now})
		commit(w, settings.NotificationCursorSet, &settings.NotificationCursorSetRequest{
			Cursors: []settings.NotificationCursor{{Sink: id, Index: 1}}, Now: w.now})
		commit(w, instances.FlavorCreate, &instances.FlavorCreateRequest{
			Flavor: instances.Flavor{ID: structs.FlavorID(id), Name: id, VCPUs: 1, MemoryMiB: 64}})
		commit(w, identities.CatalogServiceWrite, &identities.CatalogServiceWriteRequest{
			Service: identities.CatalogService{ID: id, Type: id, Name: id}})
		commit(w, identities.CredentialWrite, &identities.CredentialWriteRequest{
			Credential: identities.Credential{ID: id, UserID: "u", Type: "cert", Blob: id}})
		commit(w, images.ImageCreate, &images.ImageCreateRequest{
			Image: images.Image{ID: structs.ImageID(id), ProjectID: "p", Status: images.ImageQueued,
				Visibility: "shared"}})
		commit(w, images.ImageMemberAdd, &images.ImageMemberAddRequest{
			ImageID: "kept", ProjectID: structs.ProjectID(id), Max: -1, Now: w.now})
	}
	commit(w, commands.ImageCachingReport, &instances.ImageCachingReportRequest{
		ID: "gone", Done: []instances.ImageCachingHost{{HostID: host, Cached: []structs.ImageID{"image"}}}, Now: w.now})
	commit(w, instances.AggregateDelete, &instances.AggregateDeleteRequest{ID: 2})
	commit(w, settings.NotificationCursorDelete, &settings.NotificationCursorDeleteRequest{
		Sinks: []string{"gone"}, Before: w.now + 1})
	commit(w, instances.FlavorDelete, &instances.FlavorDeleteRequest{ID: "gone"})
	commit(w, identities.CatalogServiceDelete, &identities.CatalogServiceDeleteRequest{ID: "gone"})
	commit(w, identities.CredentialDelete, &identities.CredentialDeleteRequest{ID: "gone"})
	commit(w, images.ImageMemberSet, &images.ImageMemberSetRequest{
		ImageID: "kept", ProjectID: "gone", Status: images.ImageMemberAccepted, Now: w.now})
	commit(w, images.ImageMemberRemove, &images.ImageMemberRemoveRequest{ImageID: "kept", ProjectID: "gone"})
	commit(w, images.ImageFinish, &images.ImageFinishRequest{ID: "gone", DiskFormat: "raw", Size: 1, SHA512: "ab",
		MD5: "cd", Now: w.now})
	commit(w, images.ImageDelete, &images.ImageDeleteRequest{ID: "gone"})
	w.addHost("gone")
	w.lose("id-gone")
	require.NoError(w.t, w.deleteHost("id-gone", false))
	commit(w, instances.FlavorCreate, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "f", Name: "f", VCPUs: 1, MemoryMiB: 64}})
	commit(w, instances.FlavorSpecsSet, &instances.FlavorSpecsSetRequest{
		ID: "f", Specs: map[string]string{"hw:cpu_policy": "shared"}})
	commit(w, instances.FlavorSpecDelete, &instances.FlavorSpecDeleteRequest{ID: "f", Key: "hw:cpu_policy"})
}

func (w *world) recordCatalog() {
	commit(w, identities.CatalogServiceWrite, &identities.CatalogServiceWriteRequest{
		Service: identities.CatalogService{ID: "service", Type: "compute", Name: "nova"}})
	commit(w, identities.RegisteredLimitsWrite, &identities.RegisteredLimitsWriteRequest{
		Limits: []identities.RegisteredLimit{
			{ID: "registered", ServiceID: "service", Resource: "servers", Default: 10}}})
	commit(w, identities.RegisteredLimitsWrite, &identities.RegisteredLimitsWriteRequest{
		Limits: []identities.RegisteredLimit{{ID: "unused", ServiceID: "service", Resource: "server_groups"}}})
	commit(w, identities.RegisteredLimitDelete, &identities.RegisteredLimitDeleteRequest{ID: "unused"})
	for _, id := range []string{"endpoint", "unused"} {
		commit(w, identities.EndpointWrite, &identities.EndpointWriteRequest{
			Endpoint: identities.Endpoint{ID: id, ServiceID: "service", Interface: "public", URL: "http://" + id,
				Enabled: true}})
	}
	commit(w, identities.EndpointDelete, &identities.EndpointDeleteRequest{ID: "unused"})
	for _, id := range []string{"limit", "other"} {
		commit(w, identities.LimitsWrite, &identities.LimitsWriteRequest{
			Limits: []identities.Limit{{ID: id, RegisteredID: "registered", ProjectID: "p", Value: 5}}})
		if id == "limit" {
			commit(w, identities.LimitDelete, &identities.LimitDeleteRequest{ID: id})
		}
	}
}

// apply commits the request. A random one is kept only if it adds to what is recorded of its
// command and empties no table.
func (r *recorder) apply(typ fsm.Type, req any) {
	body, err := structs.Encode(req)
	require.NoError(r.t, err)
	index, entry := uint64(len(r.log)+1), fsm.EncodeEntry([]fsm.Item{{Type: typ, Body: body}})
	tx := r.store.Begin(index)
	result := fsm.Apply(tx, index, entry)[0]
	count := r.applied
	if result.Err != nil {
		count = r.refused
	}
	effect := tx.Mark() > 0 || result.Err != nil
	if r.random && (!effect || count[typ] > 0 || r.undone[typ] > 10 && result.Err == nil) {
		tx.Abort()
		return
	}
	before, rows := r.bytes(), maps.Clone(r.rows)
	tx.Commit()
	for table, n := range rows {
		if r.random && n > 0 && r.rows[table] == 0 {
			require.NoError(r.t, r.store.Restore(bytes.NewReader(before)))
			r.rows = rows
			r.undone[typ]++
			return
		}
	}
	r.log = append(r.log, entry)
	if effect {
		count[typ]++
	}
	if result.Err == nil {
		r.learn(reflect.ValueOf(req), "")
	}
}

func (r *recorder) bytes() []byte {
	var b bytes.Buffer
	require.NoError(r.t, r.store.Snapshot().Persist(&b))
	return b.Bytes()
}

// keyOf is under which name a value is remembered: its type's, unless that says nothing.
func keyOf(t reflect.Type, field string) string {
	if t.PkgPath() == "" {
		return field + " " + t.String()
	}
	return t.String() // with the package: two may have a type of one name
}

// learn remembers a value and all that is in it.
func (r *recorder) learn(v reflect.Value, field string) {
	if !v.IsValid() || v.IsZero() {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		r.learn(v.Elem(), field)
		return
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "Meta" {
				r.learn(v.Field(i), f.Name)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			r.learn(v.Index(i), strings.TrimSuffix(field, "s"))
		}
	}
	const most = 30
	k := keyOf(v.Type(), field)
	if vs := r.seen[k]; len(vs) >= most {
		vs[r.rnd.IntN(most)] = v
	} else {
		r.seen[k] = append(vs, v)
	}
}

// fill gives v a random value.
func (r *recorder) fill(v reflect.Value, field string, depth int) {
	if v.Type() == reflect.TypeFor[structs.Time]() {
		r.now += structs.Time(time.Millisecond)
		v.SetInt(int64(r.now))
		return
	}
	if v.Kind() == reflect.String && r.rnd.IntN(3) > 0 {
		if id := r.idFor(v.Type(), field, r.request); id.IsValid() {
			v.Set(id.Convert(v.Type()))
			return
		}
	}
	if v.Kind() == reflect.Uint64 && len(r.index) > 0 && r.rnd.IntN(3) == 0 {
		v.SetUint(r.index[r.rnd.IntN(len(r.index))])
		return
	}
	if vs := r.seen[keyOf(v.Type(), field)]; len(vs) > 0 && v.Kind() != reflect.Pointer && depth > 0 &&
		r.rnd.IntN(3) > 0 {
		v.Set(vs[r.rnd.IntN(len(vs))])
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if depth < 5 && r.rnd.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			r.fill(v.Elem(), field, depth+1)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "Meta" {
				r.fill(v.Field(i), f.Name, depth+1)
			}
		}
	case reflect.Slice:
		n := r.rnd.IntN(3)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			r.fill(v.Index(i), strings.TrimSuffix(field, "s"), depth+1)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		r.fill(key, field, depth+1)
		r.fill(value, field, depth+1)
		v.SetMapIndex(key, value)
	case reflect.String:
		enum := v.Type().PkgPath() != "" && !strings.HasSuffix(v.Type().Name(), "ID")
		if vs := r.seen[keyOf(v.Type(), field)]; enum && len(vs) > 0 {
			v.Set(vs[r.rnd.IntN(len(vs))])
		} else if !enum && r.rnd.IntN(4) > 0 {
			r.fresh++
			v.SetString(fmt.Sprintf("%s-%d", field, r.fresh))
		}
	case reflect.Bool:
		v.SetBool(r.rnd.IntN(2) == 0)
	case reflect.Int, reflect.Int32, reflect.Int64:
		v.SetInt(r.rnd.Int64N(4))
		if strings.HasPrefix(field, "Max") || strings.HasSuffix(field, "Limit") {
			v.SetInt(100)
		}
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uint:
		v.SetUint(r.rnd.Uint64N(4))
	case reflect.Float64:
		v.SetFloat(float64(r.rnd.IntN(4)))
	}
}
