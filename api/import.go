package api

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

// ImportRequest describes a machine whose disks the caller will send. A repeated request continues its import.
type ImportRequest struct {
	// Manifest is in the format of backups, without chunks and firmware state.
	Manifest json.RawMessage `json:"manifest"`
	Name     string          `json:"name,omitempty"`      // "" is the manifest's
	FlavorID string          `json:"flavor_id,omitempty"` // "" is the smallest that fits
	// Networks has the id of a network by the network_name of ports in the manifest; "" leaves them out.
	Networks   map[string]string `json:"networks,omitempty"`
	VolumeType string            `json:"volume_type,omitempty"`
	Zone       string            `json:"zone,omitempty"`
	DryRun     bool              `json:"dry_run,omitempty"` // checks the request, and creates nothing
	// Origin is any text that stands for the source. An unfinished import continues only with the same one.
	Origin string `json:"origin,omitempty"`
}

// Import is an instance that cannot start before its disks have been sent.
type Import struct {
	ID   string `json:"id"` // also that of the instance; "" after a dry run
	Name string `json:"name"`
	// Status is planned (after a dry run), building, opening, open, paused, finished or failed.
	Status string `json:"status"`
	Error  string `json:"error"` // why it has failed or paused
	// Session is set while the import is open. Another value means that chunks may have been lost.
	Session string `json:"session"`
	// Busy, in the answer to an ImportRequest, says that an earlier request is still at work. Two senders would mix
	// their chunks, so wait until the import has paused.
	Busy bool `json:"busy,omitempty"`
	// TakesUEFIVariables is false without UEFI, and if the flavor requires secure boot.
	TakesUEFIVariables bool `json:"takes_uefi_variables"`
	// ExpiresAt is the time at which a paused or failed import is deleted with its volumes.
	ExpiresAt Time `json:"expires_at"`
	// Plan is only in the answer to a request that creates the instance, or would.
	Plan *ImportPlan `json:"plan,omitempty"`
}

// ImportPlan is what an import makes of a manifest.
type ImportPlan struct {
	Flavor     string            `json:"flavor"` // its name
	VCPUs      int               `json:"vcpus"`
	MemoryMiB  int64             `json:"memory_mib"`
	Properties map[string]string `json:"properties"`
	Volumes    []ImportVolume    `json:"volumes"` // in the order of the manifest's disks
	Ports      []ImportPort      `json:"ports"`
	Notes      []string          `json:"notes"` // how the instance differs from the machine
}

// ImportVolume is the volume for a disk.
type ImportVolume struct {
	Name    string `json:"name"`
	SizeGiB int64  `json:"size_gib"`
	Type    string `json:"type"` // "" is the default
	Bus     string `json:"bus"`
}

// ImportPort is the port for an interface.
type ImportPort struct {
	NetworkID string   `json:"network_id"`
	Network   string   `json:"network"`   // its name
	MAC       string   `json:"mac"`       // "" is a new one
	Addresses []string `json:"addresses"` // those that are kept
}

// ImportEnd ends a session of an import.
type ImportEnd struct {
	Session string `json:"session"`
	// UEFIVariables, for the finish, is OVMF's file of 528 KiB, compressed with gzip.
	UEFIVariables []byte `json:"uefi_variables,omitempty"`
}

const importsPath = "/v1/imports"

func importPath(id string) string { return importsPath + "/" + url.PathEscape(id) }

// BeginImport creates a stopped instance on blank volumes, or continues the import of the same request.
func (c *Client) BeginImport(ctx context.Context, req ImportRequest) (i Import, err error) {
	err = c.exchange(ctx, http.MethodPost, importsPath, nil, req, &i)
	return i, err
}

// Import returns an import. With its session the call also keeps that open, as each request about chunks does.
func (c *Client) Import(ctx context.Context, id, session string) (i Import, err error) {
	err = c.get(ctx, importPath(id), sessionQuery(session), &i)
	return i, err
}

// ImportChunks returns a page of the chunks that a disk of an import has, from an index on.
func (c *Client) ImportChunks(ctx context.Context, id, session string, disk int, from int64) (ChunkPage, error) {
	return c.chunks(ctx, importPath(id), session, disk, from)
}

// WriteChunk replaces a chunk of an import. If data is shorter than the chunk, the rest becomes zero.
func (c *Client) WriteChunk(ctx context.Context, id, session string, disk int, index int64, data []byte) error {
	path := chunkPath(importPath(id), disk, index)
	return c.upload(ctx, path, sessionQuery(session), bytes.NewReader(data), int64(len(data)))
}

// PauseImport flushes and closes the disks of an import. Its status soon becomes paused.
func (c *Client) PauseImport(ctx context.Context, id, session string) error {
	return c.Call(ctx, http.MethodPost, importPath(id)+"/pause", ImportEnd{Session: session}, nil)
}

// FinishImport declares the disks complete. The instance can start once the import's status is finished.
func (c *Client) FinishImport(ctx context.Context, id string, end ImportEnd) error {
	return c.Call(ctx, http.MethodPost, importPath(id)+"/finish", end, nil)
}
