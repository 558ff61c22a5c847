package process

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chancery-dev/chancery/internal/disk"
)

// Options configure a Process.
type Options struct {
	// Binary is the path of the Envoy binary.
	Binary string
	// Dir is the directory for the bootstrap, log and state of this Envoy. It is created with mode
	// 0700.
	Dir string
	// Bootstrap is the bootstrap configuration as JSON.
	Bootstrap []byte
	// Concurrency is the number of worker threads. 0 means one for each CPU.
	Concurrency int
	// Keep leaves the Envoy running when Run's context ends.
	Keep bool
	// Drain is called before the Envoy is stopped because Run's context ended. It may be nil.
	Drain func()
	// MaxLogBytes limits the log. The previous log is kept beside it with the suffix .1. Zero means
	// DefaultMaxLogBytes.
	MaxLogBytes int64
	// Log receives messages about starts, adoptions and ends. Nil means slog.Default.
	Log *slog.Logger
}

// DefaultMaxLogBytes is the default of Options.MaxLogBytes.
const DefaultMaxLogBytes = 8 << 20

// stopLimit is how long an Envoy may take to stop before it is killed.
const stopLimit = 5 * time.Second

// The wait before a dead Envoy is restarted. It doubles from firstWait up to lastWait, and is reset
// once the Envoy has stayed up for steady. An Envoy needs up to a second to start, and an edge must
// serve again within two seconds, however often its Envoy dies.
const (
	firstWait = 50 * time.Millisecond
	lastWait  = 500 * time.Millisecond
	steady    = 30 * time.Second
)

// LoopWindow is the period in which Ends counts.
const LoopWindow = 10 * time.Minute

// maxEnds bounds how many exits of the Envoy are remembered for Ends.
const maxEnds = 100

// watchPeriod is how often the size of a running Envoy's log is checked, and whether an adopted Envoy still runs.
const watchPeriod = 250 * time.Millisecond

// record identifies a running Envoy, so that a later process can adopt it. It is stored in Dir/envoy.json.
type record struct {
	PID int `json:"pid"`
	// Started is the process's start in clock ticks since boot, which distinguishes it from a later
	// one with the same PID.
	Started   uint64 `json:"started"`
	Binary    string `json:"binary"`
	Bootstrap string `json:"bootstrap"` // SHA-256
}

// Envoy is an Envoy that is kept running, by a Process or Beside it.
type Envoy interface {
	Run(ctx context.Context) error
	State() (pid int, adopted bool, starts int, changed <-chan struct{})
	Restart(ctx context.Context) error
	LogPath() string
}

// Process runs one Envoy.
type Process struct {
	opts Options

	mu      sync.Mutex // guards what follows
	now     record     // PID 0: none runs
	adopted bool
	starts  int
	asked   bool          // the running Envoy is ended by Restart
	ends    []time.Time   // when Envoys exited unasked, oldest first, at most maxEnds
	changed chan struct{} // closed when now changes
}

// New returns a Process. Run starts or adopts the Envoy.
func New(opts Options) (*Process, error) {
	if runtime.GOOS != "linux" { // it follows Envoy through /proc
		return nil, errors.New("envoy: chancery runs Envoy only on Linux; here, use it as the command line of an install")
	}
	if opts.Binary == "" || opts.Dir == "" || len(opts.Bootstrap) == 0 {
		return nil, errors.New("envoy: Binary, Dir and Bootstrap must be given")
	}
	var err error
	if opts.Dir, err = filepath.Abs(opts.Dir); err != nil {
		return nil, fmt.Errorf("envoy: %w", err)
	}
	if opts.Binary, err = exec.LookPath(opts.Binary); err != nil {
		return nil, fmt.Errorf("envoy: %w", err)
	}
	if opts.Binary, err = filepath.Abs(opts.Binary); err != nil {
		return nil, fmt.Errorf("envoy: %w", err)
	}
	opts.MaxLogBytes = cmp.Or(opts.MaxLogBytes, DefaultMaxLogBytes)
	opts.Log = cmp.Or(opts.Log, slog.Default())
	return &Process{opts: opts, changed: make(chan struct{})}, nil
}

func (p *Process) path(name string) string { return filepath.Join(p.opts.Dir, name) }

// LogPath returns the path of the Envoy's log.
func (p *Process) LogPath() string { return p.path("envoy.log") }

// State returns the PID of the running Envoy, or 0 if there is none, whether it was adopted, and
// how many Envoys this Process started. The channel is closed when any of these change.
func (p *Process) State() (pid int, adopted bool, starts int, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now.PID, p.adopted, p.starts, p.changed
}

// Ends returns how many Envoys of this Process ended by themselves within the last LoopWindow, at
// most 100.
func (p *Process) Ends() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ends = slices.DeleteFunc(p.ends, func(t time.Time) bool { return time.Since(t) > LoopWindow })
	return len(p.ends)
}

// recordExit records the time of an Envoy's exit for Ends, unless Restart caused it.
func (p *Process) recordExit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.asked {
		p.ends = append(p.ends[max(0, len(p.ends)-maxEnds+1):], time.Now())
	}
	p.asked = false
}

// set records which Envoy runs now, counts its start unless it was adopted, and wakes those who wait on State. The zero
// record means that none runs.
func (p *Process) set(r record, adopted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now, p.adopted = r, adopted
	if r.PID != 0 && !adopted {
		p.starts++
	}
	close(p.changed)
	p.changed = make(chan struct{})
}

// Run keeps the Envoy running until ctx ends. It then stops the Envoy, unless Keep is set. It
// returns an error only if the directory or the binary cannot be used.
func (p *Process) Run(ctx context.Context) error {
	if err := os.MkdirAll(p.opts.Dir, 0o700); err != nil {
		return fmt.Errorf("envoy: %w", err)
	}
	lock, err := p.lock()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // the lock ends with it
	wait := firstWait
	for ctx.Err() == nil {
		var exited <-chan struct{} // nil of one that was adopted: it is no child of ours
		r, err := p.adopt()
		adopted := err == nil
		if !adopted {
			if r, exited, err = p.start(); err != nil {
				return err
			}
		}
		p.set(r, adopted)
		p.opts.Log.InfoContext(ctx, "envoy runs", slog.Int("pid", r.PID), slog.Bool("adopted", adopted), slog.String("dir", p.opts.Dir))
		began := time.Now()
		alive, err := p.watch(ctx, r, exited)
		if err != nil {
			return err
		}
		if alive {
			if !p.opts.Keep {
				if p.opts.Drain != nil {
					p.opts.Drain()
				}
				p.stop(r, exited)
				p.set(record{}, false)
			}
			return nil
		}
		p.recordExit()
		p.set(record{}, false)
		if time.Since(began) > steady {
			wait = firstWait
		}
		p.opts.Log.ErrorContext(ctx, "envoy exited, starting another", slog.Int("pid", r.PID), slog.Duration("wait", wait), slog.String("log", p.LogPath()))
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
		wait = min(2*wait, lastWait)
	}
	return nil
}

// lock takes the directory's lock file, which is held until it is closed. It fails if another process manages this Envoy.
func (p *Process) lock() (*os.File, error) {
	f, err := disk.OpenFile(p.path("lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("envoy: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close() // nothing was written
		return nil, fmt.Errorf("envoy in %s is already managed by another process: %w", p.opts.Dir, err)
	}
	return f, nil
}

// arguments returns the Envoy's command-line arguments. They include the path of the bootstrap, by which isOurEnvoy
// recognises the process.
func (p *Process) arguments() []string {
	// Else rbac warns of each request that Envoy makes by itself to a name.
	args := []string{"-c", p.path("bootstrap.json"), "--disable-hot-restart", "--log-level", "warning", "--component-log-level", "rbac:error"}
	// The routes of a removed filter chain are no longer updated, so its clients must reconnect after one more request.
	args = append(args, "--drain-strategy", "immediate")
	if p.opts.Concurrency > 0 {
		args = append(args, "--concurrency", strconv.Itoa(p.opts.Concurrency))
	}
	return args
}

// start starts an Envoy and writes its record. exited is closed once the Envoy has ended and was reaped. If this process
// crashes before the record is written, adopt finds the Envoy by its arguments.
func (p *Process) start() (r record, exited <-chan struct{}, err error) {
	if err := disk.Replace(p.path("bootstrap.json"), p.opts.Bootstrap); err != nil {
		// On a full disk the one from before has to do.
		if _, none := os.Stat(p.path("bootstrap.json")); none != nil || !disk.Full(err) {
			return r, nil, fmt.Errorf("envoy: bootstrap: %w", err)
		}
	}
	log, err := disk.OpenFile(p.LogPath(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return r, nil, fmt.Errorf("envoy: log: %w", err)
	}
	defer func() { _ = log.Close() }() // the Envoy has its own descriptor
	cmd := exec.Command(p.opts.Binary, p.arguments()...)
	cmd.Dir, cmd.Env = p.opts.Dir, []string{} // ours has nothing for whoever configures Envoy
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return r, nil, fmt.Errorf("envoy: %w", err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = cmd.Wait() // how it ended is in its log
	}()
	r = record{PID: cmd.Process.Pid, Binary: p.opts.Binary, Bootstrap: digest(p.opts.Bootstrap)}
	// A process that is gone already is found out by watch.
	r.Started, _ = startTime(r.PID)
	b, err := json.Marshal(r)
	if err == nil {
		err = disk.Replace(p.path("envoy.json"), b)
	}
	if err != nil && !disk.Full(err) { // without a record adopt finds it by its arguments
		p.stop(r, done)
		return r, nil, fmt.Errorf("envoy: record: %w", err)
	}
	return r, done, nil
}

var errNone = errors.New("no envoy is running")

// adopt finds a running Envoy of this directory.
func (p *Process) adopt() (record, error) {
	var r record
	b, err := os.ReadFile(p.path("envoy.json"))
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil || !r.runs() || !p.isOurEnvoy(r.PID) {
		if r, err = p.search(); err != nil {
			return r, err
		}
		if _, err := os.Stat(p.path("bootstrap.json")); errors.Is(err, fs.ErrNotExist) {
			// Its directory was removed, and its sockets with it.
			p.opts.Log.Warn("stopping an envoy whose directory was removed", slog.Int("pid", r.PID), slog.String("dir", p.opts.Dir))
			p.stop(r, nil)
			return record{}, errNone
		}
	}
	if r.Bootstrap != "" && r.Bootstrap != digest(p.opts.Bootstrap) {
		p.opts.Log.Warn("the running envoy has a different bootstrap; restart it to use the new one", slog.Int("pid", r.PID), slog.String("dir", p.opts.Dir))
	}
	return r, nil
}

// runs reports whether the process of the record still runs.
func (r record) runs() bool {
	if r.PID <= 0 {
		return false
	}
	s, err := startTime(r.PID)
	return err == nil && s == r.Started
}

// isOurEnvoy reports whether a process runs Envoy with our bootstrap.
func (p *Process) isOurEnvoy(pid int) bool {
	exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		return false
	}
	// After an upgrade in place the link ends in " (deleted)".
	base := strings.TrimSuffix(filepath.Base(exe), " (deleted)")
	resolved, err := filepath.EvalSymlinks(p.opts.Binary)
	if err != nil || base != filepath.Base(resolved) {
		return false
	}
	cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return err == nil && strings.Contains(string(cmdline), "\x00"+p.path("bootstrap.json")+"\x00")
}

// search looks through /proc for a running Envoy of this directory. It is needed if the record is missing or out of date.
func (p *Process) search() (record, error) {
	procs, err := os.ReadDir("/proc")
	if err != nil {
		return record{}, fmt.Errorf("envoy: %w", err)
	}
	for _, e := range procs {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || !p.isOurEnvoy(pid) {
			continue
		}
		if s, err := startTime(pid); err == nil {
			return record{PID: pid, Started: s}, nil
		}
	}
	return record{}, errNone
}

// startTime returns when a process was started, in clock ticks since boot (field
// 22 of proc_pid_stat(5)). A zombie is not running.
func startTime(pid int) (uint64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// The second field, the name in parentheses, may contain anything.
	i := strings.LastIndexByte(string(b), ')')
	if i < 0 {
		return 0, fmt.Errorf("process %d: malformed stat", pid)
	}
	fields := strings.Fields(string(b[i+1:]))
	if len(fields) < 20 || fields[0] == "Z" {
		return 0, fmt.Errorf("process %d: not running", pid)
	}
	return strconv.ParseUint(fields[19], 10, 64)
}

// watch waits until the Envoy exits or ctx ends, and trims its log meanwhile. It reports whether the Envoy is still alive.
func (p *Process) watch(ctx context.Context, r record, exited <-chan struct{}) (alive bool, err error) {
	t := time.NewTicker(watchPeriod)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return r.runs(), nil
		case <-exited:
			return false, nil
		case <-t.C:
			if exited == nil && !r.runs() { // not our child
				return false, nil
			}
			if err := p.trim(); err != nil {
				return true, err
			}
		}
	}
}

// trim empties the Envoy's log if it exceeds MaxLogBytes, after copying its tail to the file of the previous log. Lines that
// the Envoy writes in between are lost.
func (p *Process) trim() error {
	info, err := os.Stat(p.LogPath())
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("envoy: log: %w", err)
	}
	if info.Size() <= p.opts.MaxLogBytes {
		return nil
	}
	if err := p.keepTail(info.Size()); err != nil && !disk.Full(err) {
		return fmt.Errorf("envoy: log: %w", err)
	}
	if err := os.Truncate(p.LogPath(), 0); err != nil {
		return fmt.Errorf("envoy: log: %w", err)
	}
	return nil
}

// keepTail copies the last MaxLogBytes of a log of the given size to the file of the previous one. Clients
// decide how fast an access log grows, so none of it is held in memory.
func (p *Process) keepTail(size int64) error {
	log, err := os.Open(p.LogPath())
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // it was only read
	previous, err := disk.OpenFile(p.LogPath()+".1", os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(previous, io.NewSectionReader(log, size-p.opts.MaxLogBytes, p.opts.MaxLogBytes))
	return errors.Join(err, previous.Close())
}

// stop sends the Envoy SIGTERM, and SIGKILL if it still runs after stopLimit. exited is nil for an adopted Envoy.
func (p *Process) stop(r record, exited <-chan struct{}) {
	ended := func() bool {
		if exited == nil {
			return !r.runs()
		}
		select {
		case <-exited:
			return true
		default:
			return false
		}
	}
	for _, sig := range []unix.Signal{unix.SIGTERM, unix.SIGKILL} {
		if ended() {
			return
		}
		// The group is the Envoy's own. An error means that it is gone.
		_ = unix.Kill(-r.PID, sig)
		for deadline := time.Now().Add(stopLimit); !ended() && time.Now().Before(deadline); {
			select {
			case <-exited:
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
}

// Restart ends the running Envoy, if there is one, and waits until Run has started another.
func (p *Process) Restart(ctx context.Context) error {
	pid, _, _, _ := p.State()
	if pid != 0 {
		p.mu.Lock()
		r := p.now
		p.asked = true
		p.mu.Unlock()
		if r.runs() {
			_ = unix.Kill(-r.PID, unix.SIGKILL) // gone is what it is to be
		}
	}
	return awaitOtherEnvoy(ctx, p, pid)
}

// awaitOtherEnvoy waits until an Envoy runs whose PID is not old, or ctx ends.
func awaitOtherEnvoy(ctx context.Context, p Envoy, old int) error {
	for {
		pid, _, _, changed := p.State()
		if pid != old && pid != 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("restart envoy: %w", context.Cause(ctx))
		}
	}
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}
