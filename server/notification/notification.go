// Package notification builds Nova's versioned notifications from committed state changes and
// delivers them to webhooks, message brokers and the log, where a sink may want them unversioned.
//
// Translate is a pure function: the same changes give the same notifications, with the same message
// ids, on every server and on every replay. Runner delivers on the leader: at least once, in order
// for each sink, and it resumes from a cursor in the replicated state.
package notification

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Priority is the notification's priority. The last part of the broker's topic is its lower-case
// form.
type Priority string

// Priorities of the notifications that Kilonova sends.
const (
	Info  Priority = "INFO"
	Error Priority = "ERROR"
)

// Notification is one versioned notification. Payload is an object serialized as
// oslo.versionedobjects does. The fields without JSON decide who may see it and where delivery
// resumes.
type Notification struct {
	EventType   string         `json:"event_type"`
	Priority    Priority       `json:"priority"`
	PublisherID string         `json:"publisher_id"`
	Timestamp   string         `json:"timestamp"`
	MessageID   string         `json:"message_id"`
	Payload     map[string]any `json:"payload"`

	Index uint64 `json:"-"` // log index of the commit
	// log entry of the change; when unknown, a later entry of the same commit
	Entry uint64 `json:"-"`
	// owner of the instance or server group; empty for flavors, hosts and aggregates
	ProjectID structs.ProjectID `json:"-"`
	UserID    structs.UserID    `json:"-"` // owner of the keypair, or creator of the instance

	imageProps map[string]string // of the instance, for the unversioned format
}

// Bytes returns the notification as JSON with sorted keys, so that equal notifications have equal
// bytes.
func (n *Notification) Bytes() ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(n); err != nil {
		return nil, fmt.Errorf("notification %s: %w", n.EventType, err)
	}
	return bytes.TrimRight(b.Bytes(), "\n"), nil
}

// hostKeys are payload fields that reveal the compute host. ForUser clears them.
var hostKeys = []string{"host", "node"}

// userEvents are the prefixes of event types that users without the admin role may see.
var userEvents = []string{"instance.", "server_group.", "keypair."}

// BelongsTo reports whether the notification is about a resource of project p or a keypair of user
// u.
func (n *Notification) BelongsTo(p structs.ProjectID, u structs.UserID) bool {
	if !slices.ContainsFunc(userEvents, func(prefix string) bool { return strings.HasPrefix(n.EventType, prefix) }) {
		return false
	}
	if n.ProjectID != "" {
		return n.ProjectID == p
	}
	return n.UserID != "" && n.UserID == u
}

// ForUser returns a copy that is safe to show to members of the project: without host names and
// without the driver's error messages.
func (n Notification) ForUser() Notification {
	n.PublisherID = binaryOf(n.PublisherID) + ":" + apiHost
	n.Payload = withoutHosts(n.Payload)
	return n
}

func withoutHosts(payload map[string]any) map[string]any {
	data, ok := payload[keyData].(map[string]any)
	if !ok {
		return payload
	}
	clean := maps.Clone(data)
	for _, k := range hostKeys {
		if _, ok := clean[k]; ok {
			clean[k] = nil
		}
	}
	if fault, ok := clean["fault"].(map[string]any); ok {
		inner, _ := fault[keyData].(map[string]any)
		clean["fault"] = exception(exceptionData{
			Name: text(inner["exception"]), Message: "the operation failed; the instance's fault says more",
			Function: text(inner["function_name"])})
	}
	out := maps.Clone(payload)
	out[keyData] = clean
	return out
}

func text(v any) string {
	s, _ := v.(string)
	return s
}

func binaryOf(publisher string) string {
	binary, _, _ := strings.Cut(publisher, ":")
	return binary
}

// Keys of a serialized versioned object.
const (
	keyName      = "nova_object.name"
	keyNamespace = "nova_object.namespace"
	keyVersion   = "nova_object.version"
	keyData      = "nova_object.data"
)

// object returns a versioned object in its serialized form.
func object(name, version string, data map[string]any) map[string]any {
	return map[string]any{keyName: name, keyNamespace: "nova", keyVersion: version, keyData: data}
}

// orNil returns nil, which is null in JSON, for an empty string.
func orNil[T ~string](s T) any {
	if s == "" {
		return nil
	}
	return string(s)
}

// orNull returns nil for a nil pointer; an empty string stays an empty string.
func orNull(s *string) any {
	if s == nil {
		return nil
	}
	return *s
}

// payloadTime formats a time for payloads; zero is null.
func payloadTime(t structs.Time) any {
	if t.IsZero() {
		return nil
	}
	return t.Time().UTC().Format(time.RFC3339)
}

// envelopeTime formats a time as oslo.messaging does in the envelope.
func envelopeTime(t structs.Time) string { return t.Time().UTC().Format("2006-01-02 15:04:05.000000") }

// namespace is the UUID namespace of message ids. It is constant because every server must derive
// the same ids.
var namespace = uuid.MustParse("5d3f9a3e-0a5c-5d0e-9c43-6b7a52f0a6c1")

// messageID derives the id from the cluster, the entity, the log index that wrote the entity, and
// the position among the writes of the entity at that index. Receivers use it to drop duplicates.
func messageID(cluster, entity string, index uint64, position int, event string) string {
	return uuids.Derive(namespace, fmt.Sprintf("%s/%s/%d/%d/%s", cluster, entity, index, position, event))
}
