package cli

import (
	"context"
	"errors"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
)

// follow connects and calls look, each time within the time limit, until it is done or fails: at once, and again
// whenever the install may have changed. If ctx ends after the first call, that is no error.
func (g globals) follow(ctx context.Context, look func(context.Context, *httpapi.Client) (done bool, err error)) (err error) {
	client, disconnect, err := g.connect()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disconnect()) }()
	once := func() (bool, error) {
		limited, cancel := context.WithTimeout(ctx, g.timeout)
		defer cancel()
		return look(limited, client)
	}
	if done, err := once(); done || err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(refreshPeriod):
		}
		if done, err := once(); ctx.Err() == nil && (done || err != nil) {
			return err
		}
	}
}
