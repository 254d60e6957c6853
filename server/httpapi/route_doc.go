package httpapi

// Doc is what an OpenAPI document says about a route beyond its schemas and its rule.
type Doc struct {
	// ID is the name of the function in generated clients, so it never changes.
	ID      string
	Summary string
	// Returns has the form of the answer to a success: a value of its Go type, Fields, Media, or nil for no body.
	Returns any
	// Others has the forms of further answers by their status, beyond the errors that any route has.
	Others map[int]any
	// Takes is the type of the body of a Raw route.
	Takes Media
	// Headers names the headers of the request that the handler reads.
	Headers []string
}

// Fields is the form of an object that a handler makes as a map. It has a value of the type of each key. A key that
// ends with "?" may be absent.
type Fields = map[string]any

// Media is the Content-Type of a body that is not JSON.
type Media string

// Taking sets Takes, and returns d.
func (d *Doc) Taking(m Media) *Doc {
	d.Takes = m
	return d
}

// WithHeaders sets Headers, and returns d.
func (d *Doc) WithHeaders(names ...string) *Doc {
	d.Headers = names
	return d
}
