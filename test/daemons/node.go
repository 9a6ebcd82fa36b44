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

// A Node is a coordd process, which may run or not.
type Node struct {
	Process
	Client string // host:port for clients
	Admin  string // host:port of the admin port
	Peer   string // host:port for other nodes
	Redis  string // host:port for Redis clients; empty unless the node has that port
	Data   string // data directory

	listenClient string // Client as this machine reaches it
	tls          *tls.Config
}

// listenRedis gives the node a port for Redis clients, from its next start on.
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

// AwaitServing waits until the node answers, ready or not. A new node with an etcd of its own
// answers no calls before it is a member. Then it is enough that it waits for that.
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

// Ready asks /readyz once. The error has the node's reason.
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

// Status asks the node once for the status of the cluster.
func (n *Node) Status(ctx context.Context) (st *coordv1.StatusResponse, err error) {
	err = ask(ctx, n.Name, n.listenClient, n.tls, func(ctx context.Context, conn *grpc.ClientConn) error {
		st, err = coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		return err
	})
	return st, err
}

// AwaitStatus calls Status until the node answers.
func (n *Node) AwaitStatus(ctx context.Context) (st *coordv1.StatusResponse, err error) {
	err = poll(ctx, func(ctx context.Context) error {
		st, err = n.Status(ctx)
		return err
	})
	return st, err
}

// ask makes a call on a connection of its own, in plain text if conf is nil.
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
