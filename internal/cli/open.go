package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os/exec"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/console"
)

// maxSignIn is how long a browser stays signed in through chancery open.
const maxSignIn = 12 * time.Hour

// openCommand serves the console to its user's browser.
func openCommand() *cobra.Command {
	var listen string
	var noBrowser bool
	cmd := &cobra.Command{
		Use:   "open [OBJECT]",
		Short: "Open the console in a browser, signed in as you",
		Long: `Serve the console on this machine, and open it in a browser. It shows what you may
see and does what you may do, with the credentials that any other command would use.
The address that is printed signs in one browser, once. The command runs until you
sign out or press Ctrl-C, and for at most 12 hours.`,
		Example: `  chancery open
  chancery open httproute/shop/cart`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if address, err := netip.ParseAddrPort(listen); err != nil || !address.Addr().IsLoopback() {
				return usageError(fmt.Sprintf("--listen %q: want a loopback address such as 127.0.0.1:8080, because it is not encrypted", listen))
			}
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			client, done, err := g.connect()
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, done()) }()
			limited, cancel := context.WithTimeout(cmd.Context(), g.timeout)
			defer cancel()
			who, err := client.WhoAmI(limited)
			if err != nil {
				return err
			}
			l, err := net.Listen("tcp", listen)
			if err != nil {
				return err
			}
			object := ""
			if len(args) > 0 {
				object = args[0]
			}
			local := console.NewLocal(client, console.PathOf(object))
			url := "http://" + l.Addr().String() + local.Ticket()
			fmt.Fprintln(cmd.OutOrStdout(), url)
			fmt.Fprintf(cmd.ErrOrStderr(), "This address signs one browser in as %q. The console runs until Ctrl-C.\n", who.Name)
			if !noBrowser {
				browse(url)
			}
			return serveConsole(cmd.Context(), l, local)
		},
	}
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:0", "address to listen on; on loopback, and port 0 means any")
	cmd.Flags().BoolVar(&noBrowser, "no-browser", false, "only print the address")
	return cmd
}

// browse opens a URL in the user's browser, if there is one. The browser outlives the command, so it is not waited for.
func browse(url string) {
	opener := "xdg-open"
	if runtime.GOOS == "darwin" {
		opener = "open"
	}
	_ = exec.Command(opener, url).Start() // the address was printed
}

// serveConsole serves until ctx ends, the person signs out, or maxSignIn has passed.
func serveConsole(ctx context.Context, l net.Listener, local *console.Local) error {
	ctx, cancel := context.WithTimeout(ctx, maxSignIn)
	defer cancel()
	server := &http.Server{Handler: local, ReadHeaderTimeout: time.Minute, BaseContext: func(net.Listener) context.Context { return ctx }}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	case <-local.Done():
	}
	cancel() // ends the streams
	last, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer stop()
	_ = server.Shutdown(last) // the connections that a browser keeps in reserve are not worth waiting for
	if err := <-failed; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
