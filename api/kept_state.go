package api

import (
	"context"
	"net/http"
	"net/url"
)

// KeptState is a state that a restore has replaced. The servers keep it until it is deleted.
type KeptState struct {
	ID        string `json:"id"`
	SavedAt   Time   `json:"saved_at"`
	Instances int    `json:"instances"`
	SizeBytes int64  `json:"size_bytes"`
}

const (
	keptStatesPath  = "/v1/operator/kept-states"
	unknownDataPath = "/v1/operator/unknown-data"
)

// KeptStates lists the states that restores have replaced, newest first.
func (c *Client) KeptStates(ctx context.Context) ([]KeptState, error) {
	return list[KeptState](ctx, c, keptStatesPath, nil, "states")
}

// RestoreKeptState returns to a kept state. The servers keep the present one in turn.
func (c *Client) RestoreKeptState(ctx context.Context, id string, o RestoreOptions) (r StateRestore, err error) {
	response, err := c.do(ctx, http.MethodPost, keptStatesPath+"/"+url.PathEscape(id)+"/restore", o.query(), nil)
	if err == nil {
		err = decode(response, &r)
	}
	return r, err
}

// DeleteKeptState deletes a kept state.
func (c *Client) DeleteKeptState(ctx context.Context, id string) error {
	return c.remove(ctx, keptStatesPath+"/"+url.PathEscape(id), false)
}

// UnknownData is data that the state does not name, as after the restore of an older state.
type UnknownData struct {
	ID   string `json:"id"`
	Kind string `json:"kind"` // images, objects or volume
	// Place is a server, an image store, or a host's volume store.
	Place     string `json:"place"`
	Files     int    `json:"files"` // 1 for a volume
	SizeBytes int64  `json:"size_bytes"`
}

// UnknownData lists the data that the state does not name. It stays until it is deleted.
func (c *Client) UnknownData(ctx context.Context) ([]UnknownData, error) {
	return list[UnknownData](ctx, c, unknownDataPath, nil, "data")
}

// DeleteUnknownData begins to delete unknown data.
func (c *Client) DeleteUnknownData(ctx context.Context, id string) error {
	return c.remove(ctx, unknownDataPath+"/"+url.PathEscape(id), false)
}
