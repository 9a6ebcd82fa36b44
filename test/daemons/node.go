package daemons

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
)

// A Node is a coordd process, which may or may not be running.
type Node struct {
	Process
	Client string // host:port for clients
	Admin  string // host:port of the admin port
	Peer   string // host:port for other nodes
	Redis  string // host:port for Redis clients; empty unless the node has that port
	Data   string // data directory

	listenClient string // the client address to use from this machine
	tls          *tls.Config
}

// listenRedis gives the node a Redis port, which takes effect when the node next starts.
func (n *Node) listenRedis(address string) {
	n.Redis, n.Args = address, append(n.Args, "--listen-redis", address)
}

// AwaitReady waits until the node is ready.
func (n *Node) AwaitReady(ctx context.Context) error {
	if err := poll(ctx, n.Ready); err != nil {
		return fmt.Errorf("await %s: %w; its log is %s", n.Name, err, n.LogFile)
	}
	return nil
}

// AwaitServing waits until the node responds to calls, even if it is not ready. A new node with embedded etcd
// does not serve calls until it is a member, so AwaitServing also returns if the node is waiting to be added.
func (n *Node) AwaitServing(ctx context.Context) error {
	err := poll(ctx, func(ctx context.Context) error {
		_, err := n.Status(ctx)
		if err == nil {
			return nil
		}
		if ready := n.Ready(ctx); ready != nil && strings.Contains(ready.Error(), "waits to be added") {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("await %s: %w; its log is %s", n.Name, err, n.LogFile)
	}
	return nil
}

// Ready checks /readyz once. If the node is not ready, the error includes its reason.
func (n *Node) Ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	client, scheme := http.DefaultClient, "http://"
	if n.tls != nil {
		scheme = "https://"
		client = &http.Client{Transport: &http.Transport{TLSClientConfig: n.tls.Clone(), DisableKeepAlives: true}}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+n.Admin+"/readyz", nil)
	if err != nil {
		return fmt.Errorf("ask %s: %w", n.Name, err)
	}
	res, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("ask %s: %w", n.Name, err)
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, 4<<10))
	if err := errors.Join(err, res.Body.Close()); err != nil {
		return fmt.Errorf("ask %s: %w", n.Name, err)
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", n.Name, res.Status, strings.TrimSpace(string(body)))
	}
	return nil
}

// Status requests the cluster's status from the node, without retrying.
func (n *Node) Status(ctx context.Context) (st *coordv1.StatusResponse, err error) {
	err = ask(ctx, n.Name, n.listenClient, n.tls, func(ctx context.Context, conn *grpc.ClientConn) error {
		st, err = coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		return err
	})
	return st, err
}

// AwaitStatus calls Status until the node responds.
func (n *Node) AwaitStatus(ctx context.Context) (st *coordv1.StatusResponse, err error) {
	err = poll(ctx, func(ctx context.Context) error {
		st, err = n.Status(ctx)
		return err
	})
	return st, err
}

// ask makes a call on a new connection. It uses plaintext if conf is nil.
func ask(ctx context.Context, name, address string, conf *tls.Config, call func(context.Context, *grpc.ClientConn) error) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	creds := insecure.NewCredentials()
	if conf != nil {
		creds = credentials.NewTLS(conf)
	}
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(creds))
	if err == nil {
		err = errors.Join(call(ctx, conn), conn.Close())
	}
	if err != nil {
		return fmt.Errorf("ask %s: %w", name, err)
	}
	return nil
}
