package agent

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// containerSpec turns a container of the pod into something to run.
func (w *podWorker) containerSpec(ctx context.Context, c *corev1.Container) (*ContainerSpec, error) {
	image, err := w.agent.cfg.Images.Find(c.Image)
	if err != nil {
		return nil, err
	}
	env, err := w.environment(ctx, c, image)
	if err != nil {
		return nil, err
	}
	command := make([]string, len(c.Command))
	for i, s := range c.Command {
		command[i] = expand(s, env)
	}
	args := make([]string, len(c.Args))
	for i, s := range c.Args {
		args[i] = expand(s, env)
	}
	argv, err := image.Resolve(command, args)
	if err != nil {
		return nil, err
	}
	root := filepath.Join(w.dir, "root-"+c.Name)
	if err := os.MkdirAll(root, 0o755); err != nil {
		return nil, err
	}
	spec := &ContainerSpec{
		Root: root, Hostname: w.pod.Name, Command: argv, Env: env, Dir: c.WorkingDir,
		Resolv: fmt.Sprintf("nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n",
			w.agent.cfg.Plan.DNS(), w.pod.Namespace),
		Binds: image.Binds,
	}
	if s := w.pod.Spec.SecurityContext; s != nil && s.RunAsUser != nil && s.RunAsGroup != nil && hasUsers() {
		spec.User, spec.Group = int(*s.RunAsUser), int(*s.RunAsGroup)
	}
	if s := c.SecurityContext; s != nil {
		spec.ReadOnly = optional(s.ReadOnlyRootFilesystem)
	}
	if filepath.IsAbs(argv[0]) && !underSystem(argv[0]) {
		// Shown at a path of its own, which no volume can hide.
		inside := "/.testbed/" + filepath.Base(argv[0])
		spec.Mounts = append(spec.Mounts, Mount{Source: argv[0], Target: inside})
		argv[0] = inside
	}
	for _, m := range c.VolumeMounts {
		source := w.volumePath(m.Name)
		if m.SubPath != "" {
			source = filepath.Join(source, m.SubPath)
			if _, err := os.Stat(source); os.IsNotExist(err) {
				if err := os.MkdirAll(source, 0o777); err != nil {
					return nil, err
				}
			}
		}
		spec.Mounts = append(spec.Mounts, Mount{Source: source, Target: m.MountPath, ReadOnly: m.ReadOnly})
	}
	return spec, nil
}

func (w *podWorker) environment(ctx context.Context, c *corev1.Container, image Image) (map[string]string, error) {
	env := map[string]string{
		"PATH":                    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"HOME":                    "/",
		"HOSTNAME":                w.pod.Name,
		"KUBERNETES_SERVICE_HOST": w.agent.cfg.APIServer,
		"KUBERNETES_SERVICE_PORT": w.agent.cfg.APIPort,
	}
	for k, v := range image.Env {
		env[k] = v
	}
	core := w.agent.cfg.Client.CoreV1()
	for _, from := range c.EnvFrom {
		if ref := from.ConfigMapRef; ref != nil {
			cm, err := core.ConfigMaps(w.pod.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
			if err != nil && !(optional(ref.Optional) && apierrors.IsNotFound(err)) {
				return nil, err
			}
			for k, v := range cm.Data {
				env[from.Prefix+k] = v
			}
		}
		if ref := from.SecretRef; ref != nil {
			secret, err := core.Secrets(w.pod.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
			if err != nil && !(optional(ref.Optional) && apierrors.IsNotFound(err)) {
				return nil, err
			}
			for k, v := range secret.Data {
				env[from.Prefix+k] = string(v)
			}
		}
	}
	for _, e := range c.Env {
		value := expand(e.Value, env)
		if from := e.ValueFrom; from != nil {
			switch {
			case from.FieldRef != nil:
				value = w.field(from.FieldRef.FieldPath)
			case from.ResourceFieldRef != nil:
				value = resourceField(c, from.ResourceFieldRef)
			case from.ConfigMapKeyRef != nil:
				ref := from.ConfigMapKeyRef
				cm, err := core.ConfigMaps(w.pod.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
				if err != nil && !(optional(ref.Optional) && apierrors.IsNotFound(err)) {
					return nil, err
				}
				value = cm.Data[ref.Key]
			case from.SecretKeyRef != nil:
				ref := from.SecretKeyRef
				secret, err := core.Secrets(w.pod.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
				if err != nil && !(optional(ref.Optional) && apierrors.IsNotFound(err)) {
					return nil, err
				}
				value = string(secret.Data[ref.Key])
			}
		}
		env[e.Name] = value
	}
	return env, nil
}

func underSystem(path string) bool {
	for _, d := range systemDirs {
		if strings.HasPrefix(path, d+"/") {
			return true
		}
	}
	return false
}

func optional(b *bool) bool { return b != nil && *b }

// field answers the downward API.
func (w *podWorker) field(path string) string {
	for prefix, values := range map[string]map[string]string{
		"metadata.labels['": w.pod.Labels, "metadata.annotations['": w.pod.Annotations,
	} {
		if key, ok := strings.CutPrefix(path, prefix); ok {
			return values[strings.TrimSuffix(key, "']")]
		}
	}
	list := func(m map[string]string) string {
		var b strings.Builder
		for k, v := range m {
			fmt.Fprintf(&b, "%s=%q\n", k, v)
		}
		return b.String()
	}
	switch path {
	case "metadata.name":
		return w.pod.Name
	case "metadata.namespace":
		return w.pod.Namespace
	case "metadata.uid":
		return string(w.pod.UID)
	case "metadata.labels":
		return list(w.pod.Labels)
	case "metadata.annotations":
		return list(w.pod.Annotations)
	case "spec.nodeName":
		return w.agent.cfg.Node
	case "spec.serviceAccountName":
		return w.pod.Spec.ServiceAccountName
	case "status.podIP", "status.podIPs":
		return w.ip
	case "status.hostIP", "status.hostIPs":
		return w.agent.cfg.Plan.Node()
	}
	return ""
}

func resourceField(c *corev1.Container, ref *corev1.ResourceFieldSelector) string {
	kind, name, _ := strings.Cut(ref.Resource, ".")
	list := c.Resources.Limits
	if kind == "requests" {
		list = c.Resources.Requests
	}
	q, ok := list[corev1.ResourceName(name)]
	if !ok {
		if name == "cpu" {
			return "2"
		}
		return strconv.Itoa(4 << 30)
	}
	if name == "cpu" {
		return strconv.FormatInt((q.MilliValue()+999)/1000, 10)
	}
	return strconv.FormatInt(q.Value(), 10)
}

// expand replaces $(NAME) as a kubelet does: unknown names stay, $$ escapes.
func expand(s string, env map[string]string) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '$' || i+1 == len(s) {
			b.WriteByte(s[i])
			continue
		}
		switch s[i+1] {
		case '$':
			b.WriteByte('$')
			i++
		case '(':
			end := strings.IndexByte(s[i:], ')')
			if end < 0 {
				b.WriteByte('$')
				continue
			}
			if v, ok := env[s[i+2:i+end]]; ok {
				b.WriteString(v)
			} else {
				b.WriteString(s[i : i+end+1])
			}
			i += end
		default:
			b.WriteByte('$')
		}
	}
	return b.String()
}

func (w *podWorker) volumePath(name string) string {
	for _, v := range w.pod.Spec.Volumes {
		if v.Name == name && v.HostPath != nil {
			return v.HostPath.Path
		}
	}
	return filepath.Join(w.dir, "volumes", name)
}

// writeVolumes makes or refreshes the files of every volume.
func (w *podWorker) writeVolumes(ctx context.Context) error {
	for i := range w.pod.Spec.Volumes {
		v := &w.pod.Spec.Volumes[i]
		if v.HostPath != nil {
			if t := v.HostPath.Type; t != nil && *t == corev1.HostPathDirectoryOrCreate {
				if err := os.MkdirAll(v.HostPath.Path, 0o755); err != nil {
					return fmt.Errorf("volume %s: %w", v.Name, err)
				}
			}
			continue
		}
		dir := w.volumePath(v.Name)
		if v.PersistentVolumeClaim != nil {
			if err := w.attach(ctx, v.PersistentVolumeClaim.ClaimName, dir); err != nil {
				return fmt.Errorf("volume %s: %w", v.Name, err)
			}
			continue
		}
		if err := w.makeVolume(dir); err != nil {
			return err
		}
		files := map[string][]byte{}
		mode := fs.FileMode(0o644)
		given := func(m *int32) {
			if m != nil {
				mode = fs.FileMode(*m).Perm() //nolint:gosec // the API server lets 0 to 0777 through
			}
		}
		var err error
		switch {
		case v.EmptyDir != nil:
		case v.Secret != nil:
			given(v.Secret.DefaultMode)
			err = w.secretFiles(ctx, files, v.Secret.SecretName, v.Secret.Items, v.Secret.Optional)
		case v.ConfigMap != nil:
			given(v.ConfigMap.DefaultMode)
			err = w.configMapFiles(ctx, files, v.ConfigMap.Name, v.ConfigMap.Items, v.ConfigMap.Optional)
		case v.DownwardAPI != nil:
			w.downwardFiles(files, v.DownwardAPI.Items)
		case v.Projected != nil:
			given(v.Projected.DefaultMode)
			err = w.projectedFiles(ctx, dir, files, v.Projected.Sources)
		default:
			err = fmt.Errorf("volume %s: this kind of volume is not supported", v.Name)
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", v.Name, err)
		}
		for name, content := range files {
			if err := replaceFile(filepath.Join(dir, name), content, mode); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *podWorker) projectedFiles(ctx context.Context, dir string, files map[string][]byte, sources []corev1.VolumeProjection) error {
	for _, s := range sources {
		var err error
		switch {
		case s.Secret != nil:
			err = w.secretFiles(ctx, files, s.Secret.Name, s.Secret.Items, s.Secret.Optional)
		case s.ConfigMap != nil:
			err = w.configMapFiles(ctx, files, s.ConfigMap.Name, s.ConfigMap.Items, s.ConfigMap.Optional)
		case s.DownwardAPI != nil:
			w.downwardFiles(files, s.DownwardAPI.Items)
		case s.ServiceAccountToken != nil:
			if _, statErr := os.Stat(filepath.Join(dir, s.ServiceAccountToken.Path)); statErr == nil {
				continue // lives longer than any test
			}
			var token []byte
			if token, err = w.token(ctx, s.ServiceAccountToken); err == nil {
				files[s.ServiceAccountToken.Path] = token
			}
		default:
			err = fmt.Errorf("this kind of projection is not supported")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *podWorker) token(ctx context.Context, p *corev1.ServiceAccountTokenProjection) ([]byte, error) {
	day := int64(24 * 3600)
	req := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		ExpirationSeconds: &day,
		BoundObjectRef: &authenticationv1.BoundObjectReference{
			Kind: "Pod", APIVersion: "v1", Name: w.pod.Name, UID: w.pod.UID,
		},
	}}
	if p.Audience != "" {
		req.Spec.Audiences = []string{p.Audience}
	}
	account := w.pod.Spec.ServiceAccountName
	if account == "" {
		account = "default"
	}
	got, err := w.agent.cfg.Client.CoreV1().ServiceAccounts(w.pod.Namespace).CreateToken(ctx, account, req, metav1.CreateOptions{})
	if err != nil {
		return nil, err
	}
	return []byte(got.Status.Token), nil
}

func (w *podWorker) secretFiles(ctx context.Context, files map[string][]byte, name string, items []corev1.KeyToPath, opt *bool) error {
	secret, err := w.agent.cfg.Client.CoreV1().Secrets(w.pod.Namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) && optional(opt) {
		return nil
	}
	if err != nil {
		return err
	}
	return pick(files, secret.Data, items, optional(opt))
}

func (w *podWorker) configMapFiles(ctx context.Context, files map[string][]byte, name string, items []corev1.KeyToPath, opt *bool) error {
	cm, err := w.agent.cfg.Client.CoreV1().ConfigMaps(w.pod.Namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) && optional(opt) {
		return nil
	}
	if err != nil {
		return err
	}
	data := map[string][]byte{}
	for k, v := range cm.Data {
		data[k] = []byte(v)
	}
	for k, v := range cm.BinaryData {
		data[k] = v
	}
	return pick(files, data, items, optional(opt))
}

func (w *podWorker) downwardFiles(files map[string][]byte, items []corev1.DownwardAPIVolumeFile) {
	for _, it := range items {
		if it.FieldRef != nil {
			files[it.Path] = []byte(w.field(it.FieldRef.FieldPath))
		}
	}
}

func pick(files, data map[string][]byte, items []corev1.KeyToPath, opt bool) error {
	if len(items) == 0 {
		for k, v := range data {
			files[k] = v
		}
		return nil
	}
	for _, it := range items {
		v, ok := data[it.Key]
		if !ok {
			if opt {
				continue
			}
			return fmt.Errorf("there is no key %q", it.Key)
		}
		files[it.Path] = v
	}
	return nil
}

// replaceFile swaps a file for new content in one step, and only if it differs.
func replaceFile(path string, content []byte, mode fs.FileMode) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == string(content) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
		return err
	}
	tmp := path + ".new"
	if err := os.WriteFile(tmp, content, mode); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}
