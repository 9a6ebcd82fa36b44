package world

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/test/cluster-sim/shop"
)

// cleanUp requests a preview, calls confirm, and then requests the remaining pages.
func cleanUp[R interface {
	GetProgress() *coordv1.CleanupProgress
}](confirm func(), page func(token string) (R, error)) error {
	r, err := page("")
	if r.GetProgress().GetRemoved() > 0 {
		confirm()
	}
	for r.GetProgress().GetNextPageToken() != "" {
		r, err = page(r.GetProgress().GetNextPageToken())
	}
	return err
}

func deleteObjects(ctx context.Context, conn grpc.ClientConnInterface, kind coordv1.Kind, prefix string, confirm func()) error {
	return cleanUp(confirm, func(token string) (*coordv1.DeleteObjectsResponse, error) {
		return coordv1.NewUsageServiceClient(conn).DeleteObjects(ctx, &coordv1.DeleteObjectsRequest{Kind: kind, Prefix: prefix, PageToken: token})
	})
}

// purge writes off only the jobs that existed at the preview, so the liveness check notices if later ones disappear.
func (w *world) purge(s *step, _ *server) effect {
	name, onlyDelayed := oneOf(s.rand, shop.Orders, shop.DeadLetters), s.rand.IntN(4) == 0
	return w.operate("purge "+name, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		if err := checkUpgraded(ctx, conn); err != nil {
			return err // the oldest version can exceed its preview
		}
		return cleanUp(w.service.WriteOff, func(token string) (*coordv1.PurgeChannelResponse, error) {
			return coordv1.NewUsageServiceClient(conn).PurgeChannel(ctx, &coordv1.PurgeChannelRequest{Name: name, OnlyDelayed: onlyDelayed, PageToken: token})
		})
	})
}

func (w *world) deleteByPrefix(s *step, _ *server) effect {
	kind := oneOf(s.rand, coordv1.Kind_KIND_CHAN, coordv1.Kind_KIND_MAP, coordv1.Kind_KIND_SEMAPHORE, coordv1.Kind_KIND_ONCE, coordv1.Kind_KIND_WAIT_GROUP)
	return w.operate(fmt.Sprintf("delete %v under %s", kind, shop.Prefix), func(ctx context.Context, conn grpc.ClientConnInterface) error {
		if kind != coordv1.Kind_KIND_CHAN {
			return deleteObjects(ctx, conn, kind, shop.Prefix, func() {})
		}
		if err := checkUpgraded(ctx, conn); err != nil {
			return err // see purge
		}
		return deleteObjects(ctx, conn, kind, shop.Prefix, w.service.WriteOff)
	})
}

// deleteBacklog deletes a large channel just as its worker returns. The channel must be deleted whole or left whole.
func (w *world) deleteBacklog(s *step, _ *server) effect {
	const elements, size = 4, 16 << 10
	name, restores := fmt.Sprint("backlog/", s.number, "/"), w.operator.restores.Load()
	return w.operate("delete "+name, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		if err := checkUpgraded(ctx, conn); err != nil {
			return err // see purge
		}
		return w.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			ch, began := client.NewChan[[]byte](c, name, elements, client.WithCodec(client.Raw())), time.Now()
			for range elements {
				if err := ch.SendContext(ctx, make([]byte, size)); err != nil {
					return err
				}
			}
			delay := time.Duration(s.rand.Float64() * float64(time.Since(began)))
			err := deleteObjects(ctx, conn, coordv1.Kind_KIND_CHAN, name, func() {
				w.running.Go(func() {
					time.Sleep(delay)
					if d, err := ch.RecvAck(ctx); err == nil {
						<-d.Context().Done() // until the client is closed
					}
				})
			})
			d, failed := c.Describe(ctx, client.KindChan, name)
			if failed == nil && d.Held > 0 && d.Held < elements && restores == w.operator.restores.Load() {
				w.failf("atomic deletion", "A deletion has left %d of the %d elements of %s.", d.Held, elements, name)
			}
			return errors.Join(err, failed)
		})
	})
}
