// Command simulator is the process of package testvcenter. It keeps disks in its working directory, prints
// its URL and the file of its certificate, and serves until its standard input ends.
package main

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"
	"github.com/vmware/govmomi/vmdk"

	"github.com/kilonova-cloud/kilonova/drivers/vmware/testvcenter"
)

type vcenter struct {
	server  *simulator.Server
	tickets sync.Map // unused ticket to the name of its VM

	destroying sync.Mutex
}

func main() {
	model := simulator.VPX()
	model.Cluster, model.ClusterHost = 2, 2
	model.Host, model.Machine = 0, 0
	model.Datastore = 2
	if err := model.Create(); err != nil {
		log.Fatal(err)
	}
	v, service := &vcenter{}, model.Service
	model.Map().Handler = v.extend
	service.TLS, service.Listen = &tls.Config{}, &url.URL{User: url.UserPassword("operator", testvcenter.Password)}
	service.ServeMux = http.NewServeMux()
	service.ServeMux.HandleFunc("POST /nfc/{lease}/{file}", upload)
	service.ServeMux.HandleFunc("GET /nfc/{lease}/{file}", download)
	service.ServeMux.HandleFunc("GET /ticket/{ticket}", v.console)
	v.server = service.NewServer()
	caFile, err := v.server.CertificateFile()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%q %q\n", v.server.URL, caFile)
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

type throttled struct{ io.Reader }

func (t throttled) Read(p []byte) (int, error) {
	if len(p) > 0 && exists(testvcenter.ThrottleFile) {
		time.Sleep(100 * time.Millisecond) // the slow link
		p = p[:1]
	}
	return t.Reader.Read(p)
}

func upload(w http.ResponseWriter, r *http.Request) {
	if err := os.WriteFile(testvcenter.UploadPrefix+rand.Text(), nil, 0o600); err != nil {
		log.Fatal(err)
	}
	content, err := io.ReadAll(throttled{r.Body})
	if err == nil {
		_, err = vmdk.Seek(bytes.NewReader(content))
	}
	if err != nil || exists(testvcenter.RefusalFile) {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	if err := os.WriteFile(path.Base(r.URL.Path), content, 0o600); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func download(w http.ResponseWriter, r *http.Request) {
	if exists(testvcenter.RefusalFile) {
		http.NotFound(w, r)
		return
	}
	http.ServeFile(w, r, path.Base(r.URL.Path))
}

// console serves a ticket once. After the handshake of RFB it sends a ServerInit with the name of the VM,
// and then echoes.
func (v *vcenter) console(w http.ResponseWriter, r *http.Request) {
	name, ok := v.tickets.LoadAndDelete(r.PathValue("ticket"))
	if !ok {
		http.NotFound(w, r)
		return
	}
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"binary"}})
	if err != nil {
		return
	}
	conn := websocket.NetConn(r.Context(), ws, websocket.MessageBinary)
	defer conn.Close()
	for _, step := range []struct {
		message string
		answer  int64
	}{{"RFB 003.008\n", 12}, {"\x01\x01", 1}, {"\x00\x00\x00\x00", 1}} {
		_, _ = io.WriteString(conn, step.message)
		_, _ = io.CopyN(io.Discard, conn, step.answer)
	}
	_, _ = conn.Write(append(append(make([]byte, 23), byte(len(name.(string)))), name.(string)...))
	_, _ = io.Copy(conn, conn)
}

// extend is called before each method, and may name the object that answers it.
func (v *vcenter) extend(ctx *simulator.Context, method *simulator.Method) (mo.Reference, types.BaseMethodFault) {
	refusal := intercept(method)
	if refusal != nil {
		return nil, refusal
	}
	switch target := ctx.Map.Get(method.This).(type) {
	case *simulator.VirtualMachine:
		if slices.Contains([]string{"AcquireTicket", "ShutdownGuest", "RelocateVM_Task"}, method.Name) {
			method.This.Value += "-extended" // or else the simulator prefers its own object
			return &machine{target, v}, nil
		}
		if req, ok := method.Body.(*types.Destroy_Task); ok {
			method.This.Value += "-extended"
			return &destroyed{target.Self, v.destroy(ctx, target, req)}, nil
		}
	case *simulator.VirtualMachineSnapshot:
		// The simulator numbers the disks of a lease in their order, where vSphere has their unit numbers.
		ctx.WithLock(target, func() {
			target.Config.Hardware.Device = slices.SortedFunc(slices.Values(target.Config.Hardware.Device),
				func(a, b types.BaseVirtualDevice) int {
					return unit(a) - unit(b)
				})
		})
	}
	return nil, nil
}

func unit(device types.BaseVirtualDevice) int {
	return int(*cmp.Or(device.GetVirtualDevice().UnitNumber, new(int32)))
}

// destroy deletes one VM at a time, and waits for the deletion of its files. The simulator does that in the
// background, and reads the datastore there without its lock.
func (v *vcenter) destroy(ctx *simulator.Context, vm *simulator.VirtualMachine, req *types.Destroy_Task) soap.HasFault {
	v.destroying.Lock()
	defer v.destroying.Unlock()
	answer := vm.DestroyTask(ctx, req).(*methods.Destroy_TaskBody)
	ctx.Map.Get(answer.Res.Returnval).(*simulator.Task).Wait()
	for _, task := range ctx.Map.AllReference("Task") {
		if task := task.(*simulator.Task); task.Info.Entity.Type == "FileManager" {
			task.Wait()
		}
	}
	return answer
}

type destroyed struct {
	types.ManagedObjectReference
	answer soap.HasFault
}

func (d *destroyed) DestroyTask(*types.Destroy_Task) soap.HasFault { return d.answer }

type machine struct {
	*simulator.VirtualMachine
	vcenter *vcenter
}

func (m *machine) AcquireTicket(req *types.AcquireTicket) soap.HasFault {
	if req.TicketType != "webmks" {
		return &methods.AcquireTicketBody{Fault_: simulator.Fault("", &types.InvalidArgument{})}
	}
	ticket, server := rand.Text(), m.vcenter.server
	m.vcenter.tickets.Store(ticket, m.Name)
	host, port, _ := net.SplitHostPort(server.URL.Host)
	number, _ := strconv.Atoi(port)
	return &methods.AcquireTicketBody{Res: &types.AcquireTicketResponse{Returnval: types.VirtualMachineTicket{
		Ticket: ticket, Host: host, Port: int32(number), SslThumbprint: soap.ThumbprintSHA1(server.Certificate())}}}
}

func (m *machine) ShutdownGuest(ctx *simulator.Context, req *types.ShutdownGuest) soap.HasFault {
	switch m.Config.GuestId {
	case testvcenter.StubbornOS:
		return &methods.ShutdownGuestBody{Res: &types.ShutdownGuestResponse{}}
	case testvcenter.ToollessOS:
		return &methods.ShutdownGuestBody{Fault_: simulator.Fault("", &types.ToolsUnavailable{})}
	}
	return m.VirtualMachine.ShutdownGuest(ctx, req)
}

func (m *machine) RelocateVMTask(ctx *simulator.Context, req *types.RelocateVM_Task) soap.HasFault {
	if m.Config.GuestId != testvcenter.StubbornOS {
		return m.VirtualMachine.RelocateVMTask(ctx, req)
	}
	task := simulator.CreateTask(m.VirtualMachine, "relocate", nil)
	task.Info.State = types.TaskInfoStateRunning
	ctx.Map.Put(task)
	return &methods.RelocateVM_TaskBody{Res: &types.RelocateVM_TaskResponse{Returnval: task.Self}}
}
