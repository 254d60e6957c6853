// Package neutrontest has a small Neutron for tests. It stores the objects that it is sent, and
// binds ports. The e2e tests use a real Neutron.
package neutrontest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"uuid"

	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

// Object is a JSON object of the API.
type Object = map[string]any

// Server is a Neutron with an Identity service that accepts every password.
type Server struct {
	*httptest.Server

	mu       sync.Mutex
	objects  map[string]map[string]Object // by collection and id
	bindings map[string][]Object          // by port
	tokens   []string                     // of the requests that created ports
	// Unfit are the hosts on which no port can be bound, Quota the number of ports that may exist;
	// 0 is unlimited. Set them before the first request.
	Unfit []string
	Quota int
}

// New starts a server until the test ends.
func New(t *testing.T) *Server {
	s := &Server{objects: map[string]map[string]Object{}, bindings: map[string][]Object{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	s.Add("extensions", Object{"alias": "binding-extended"})
	return s
}

// Client returns a client of the server.
func (s *Server) Client() *neutron.Client {
	return neutron.New(neutron.Config{Endpoint: s.URL, Transport: &http.Transport{DisableKeepAlives: true},
		Account: serviceuser.Account{AuthURL: s.URL + "/v3", Username: "kilonova", Password: "secret", Project: "service"}})
}

// Add stores an object and returns its id.
func (s *Server) Add(collection string, o Object) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(collection, o)["id"].(string)
}

// AddNetwork stores a network with a subnet and returns its id.
func (s *Server) AddNetwork(name, project string) string {
	id := s.Add("networks", Object{"name": name, "project_id": project, "mtu": 1450, "subnets": []string{"s-" + name},
		"shared": false, "router:external": false})
	s.Add("subnets", Object{"id": "s-" + name, "network_id": id, "cidr": "10.0.0.0/24", "gateway_ip": "10.0.0.1",
		"enable_dhcp": true})
	return id
}

func (s *Server) add(collection string, o Object) Object {
	o = maps.Clone(o)
	if o["id"] == nil {
		o["id"] = uuid.NewV4().String()
	}
	if o["tenant_id"] != nil {
		o["project_id"] = o["tenant_id"]
	}
	if s.objects[collection] == nil {
		s.objects[collection] = map[string]Object{}
	}
	if collection == "ports" {
		n := len(s.objects[collection]) + 10
		for k, v := range (Object{"mac_address": fmt.Sprintf("fa:16:3e:00:00:%02x", n), "status": "DOWN",
			"admin_state_up": true, "device_id": "", "binding:vif_type": "unbound", "binding:host_id": "",
			"security_groups": []string{}}) { // order-free
			if o[k] == nil {
				o[k] = v
			}
		}
		o["fixed_ips"] = []Object{{"subnet_id": s.subnet(o["network_id"]), "ip_address": fmt.Sprintf("10.0.0.%d", n)}}
	}
	if collection == "floatingips" && o["floating_ip_address"] == nil && o["port_id"] != nil {
		o["floating_ip_address"] = fmt.Sprint("203.0.113.", len(s.objects[collection])+10)
		o["fixed_ip_address"] = s.objects["ports"][o["port_id"].(string)]["fixed_ips"].([]Object)[0]["ip_address"]
	}
	s.objects[collection][o["id"].(string)] = o
	return o
}

func (s *Server) subnet(network any) string {
	if list, ok := s.objects["networks"][fmt.Sprint(network)]["subnets"].([]string); ok {
		return list[0]
	}
	return ""
}

// Get returns a copy of an object, or nil.
func (s *Server) Get(collection, id string) Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.objects[collection][id])
}

// Change changes attributes of an object. Nil removes the object.
func (s *Server) Change(collection, id string, o Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o == nil {
		delete(s.objects[collection], id)
		return
	}
	maps.Copy(s.objects[collection][id], o)
}

// Ports returns the device_id of each port by its id.
func (s *Server) Ports() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]string{}
	for id, p := range s.objects["ports"] { // order-free
		all[id] = fmt.Sprint(p["device_id"])
	}
	return all
}

// Tokens returns the tokens with which ports were created.
func (s *Server) Tokens() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.tokens)
}

type refusal struct {
	status     int
	kind, text string
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if strings.HasPrefix(r.URL.Path, "/v3/") {
		w.Header().Set("X-Subject-Token", "of-the-service")
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write([]byte(`{"token": {"expires_at": "2999-01-01T00:00:00.000000Z", "catalog": []}}`))
		return
	}
	var body Object
	_ = json.NewDecoder(r.Body).Decode(&body)
	s.mu.Lock()
	defer s.mu.Unlock()
	answer, refused := s.answer(r, strings.Split(strings.TrimPrefix(r.URL.Path, "/v2.0/"), "/"), body)
	status := map[string]int{http.MethodPost: http.StatusCreated, http.MethodDelete: http.StatusNoContent}[r.Method]
	if refused != nil {
		status, answer = refused.status, Object{"NeutronError": Object{"type": refused.kind, "message": refused.text}}
	}
	if status != 0 {
		w.WriteHeader(status)
	}
	if answer != nil {
		_ = json.NewEncoder(w).Encode(answer)
	}
}

func (s *Server) answer(r *http.Request, path []string, body Object) (Object, *refusal) {
	collection := path[0]
	many := strings.ReplaceAll(collection, "-", "_")
	one := strings.TrimSuffix(many, "s")
	switch {
	case collection == "quotas":
		return Object{"quota": Object{"port": Object{"limit": s.Quota, "used": len(s.objects["ports"])}}}, nil
	case len(path) == 1 && r.Method == http.MethodGet:
		return Object{many: s.list(r, collection)}, nil
	case len(path) == 1:
		return s.create(r, collection, one, many, body)
	}
	o := s.objects[collection][path[1]]
	switch {
	case o == nil:
		return nil, &refusal{http.StatusNotFound, "NotFound", path[1] + " could not be found."}
	case len(path) > 2:
		return s.bind(r, o, path[3:], body)
	case r.Method == http.MethodDelete:
		delete(s.objects[collection], path[1])
		return nil, nil
	case r.Method == http.MethodPut:
		maps.Copy(o, body[one].(Object))
		if host, ok := body[one].(Object)["binding:host_id"]; ok {
			o["binding:vif_type"] = s.vifType(host)
		}
	}
	return Object{one: o}, nil
}

func (s *Server) vifType(host any) string {
	switch name, _ := host.(string); {
	case name == "":
		return "unbound"
	case slices.Contains(s.Unfit, name):
		return "binding_failed"
	}
	return "ovs"
}

func (s *Server) list(r *http.Request, collection string) []Object {
	found := []Object{}
	for _, id := range slices.Sorted(maps.Keys(s.objects[collection])) {
		o := s.objects[collection][id]
		if !slices.ContainsFunc(slices.Collect(maps.Keys(r.URL.Query())), func(key string) bool {
			return !slices.ContainsFunc(r.URL.Query()[key], func(want string) bool {
				return strings.EqualFold(fmt.Sprint(o[key]), want)
			})
		}) {
			found = append(found, o)
		}
	}
	return found
}

func (s *Server) create(r *http.Request, collection, one, many string, body Object) (Object, *refusal) {
	list, bulk := body[many].([]any)
	if !bulk {
		list = []any{body[one]}
	}
	if collection == "ports" {
		s.tokens = append(s.tokens, r.Header.Get("X-Auth-Token"))
		if s.Quota > 0 && len(s.objects[collection])+len(list) > s.Quota {
			return nil, &refusal{http.StatusConflict, neutron.OverQuota, "Quota exceeded for resources: ['port']."}
		}
	}
	made := make([]Object, len(list))
	for i, o := range list {
		made[i] = s.add(collection, o.(Object))
	}
	if bulk {
		return Object{many: made}, nil
	}
	return Object{one: made[0]}, nil
}

// bind serves /ports/ID/bindings.
func (s *Server) bind(r *http.Request, port Object, path []string, body Object) (Object, *refusal) {
	id := port["id"].(string)
	at := func(host string) int {
		return slices.IndexFunc(s.bindings[id], func(b Object) bool { return b["host"] == host })
	}
	switch {
	case r.Method == http.MethodGet:
		return Object{"bindings": s.bindings[id]}, nil
	case r.Method == http.MethodPost:
		host := body["binding"].(Object)["host"].(string)
		if at(host) >= 0 {
			return nil, &refusal{http.StatusConflict, "PortBindingAlreadyExists", "exists"}
		}
		b := Object{"host": host, "status": "INACTIVE", "vif_type": s.vifType(host),
			"profile": body["binding"].(Object)["profile"]}
		s.bindings[id] = append(s.bindings[id], b)
		return Object{"binding": b}, nil
	case r.Method == http.MethodPut: // activate
		left := port["binding:host_id"]
		port["binding:host_id"], port["binding:profile"] = path[0], s.bindings[id][at(path[0])]["profile"]
		s.bindings[id] = []Object{{"host": left, "status": "INACTIVE"}, {"host": path[0], "status": "ACTIVE"}}
		return Object{}, nil
	}
	if i := at(path[0]); i >= 0 {
		s.bindings[id] = slices.Delete(s.bindings[id], i, i+1)
	}
	return nil, nil
}

// Bindings returns the hosts of a port's bindings.
func (s *Server) Bindings(port string) (hosts []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.bindings[port] {
		hosts = append(hosts, fmt.Sprint(b["host"]))
	}
	return hosts
}
