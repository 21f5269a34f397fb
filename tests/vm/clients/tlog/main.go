// A monitor and a witness of a transparency log. The notes, trees and tiles are those of Go's checksum database.
//
//	tlog monitor PREFIX FIRST [WITNESS-KEY]  verifies the checkpoint, and each leaf from index FIRST; prints the size
//	tlog witness PREFIX PORT                 prints its key, and cosigns the log's checkpoints until its input ends
//	tlog fork PREFIX PORT SECRET-FILE        uses a replica's key to show the witness a leaf that the log lacks
package main

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

var client = http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{}}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// tiledLog is the URL prefix of a log.
type tiledLog string

func (l tiledLog) get(path string) []byte {
	for attempt := 0; ; attempt++ {
		response := must(client.Get(string(l) + "/" + path))
		body := must(io.ReadAll(response.Body))
		if response.StatusCode == http.StatusOK {
			return body
		} else if response.StatusCode != http.StatusServiceUnavailable || attempt == 10 {
			log.Fatalf("%s: %s %s", path, response.Status, body)
		}
	}
}

func (l tiledLog) Height() int                     { return 8 }
func (l tiledLog) SaveTiles([]tlog.Tile, [][]byte) {}

func (l tiledLog) ReadTiles(tiles []tlog.Tile) (data [][]byte, err error) {
	for _, tile := range tiles {
		data = append(data, l.get(strings.NewReplacer("/8/", "/", "data", "entries").Replace(tile.Path())))
	}
	return data, nil
}

func (l tiledLog) verifiers() (all []note.Verifier) {
	for _, key := range strings.Fields(string(l.get("keys"))) {
		all = append(all, must(note.NewVerifier(key)))
	}
	return all
}

func treeOf(checkpoint *note.Note) tlog.Tree {
	lines := strings.Split(checkpoint.Text, "\n")
	if len(lines) != 4 || lines[0] != checkpoint.Sigs[0].Name {
		log.Fatalf("malformed checkpoint: %q", checkpoint.Text)
	}
	return tlog.Tree{N: must(strconv.ParseInt(lines[1], 10, 64)), Hash: must(tlog.ParseHash(lines[2]))}
}

// cosigner signs and verifies as tlog-cosignature describes.
type cosigner struct {
	public ed25519.PublicKey
	secret ed25519.PrivateKey
}

func (c cosigner) Name() string    { return "witness.example/w1" }
func (c cosigner) encoded() []byte { return append([]byte{4}, c.public...) }

func (c cosigner) KeyHash() uint32 {
	hash := sha256.Sum256(append([]byte(c.Name()+"\n"), c.encoded()...))
	return binary.BigEndian.Uint32(hash[:])
}

func cosigned(timestamp, text []byte) []byte {
	return fmt.Appendf(nil, "cosignature/v1\ntime %d\n%s", binary.BigEndian.Uint64(timestamp), text)
}

func (c cosigner) Sign(text []byte) ([]byte, error) {
	timestamp := binary.BigEndian.AppendUint64(nil, uint64(time.Now().Unix()))
	return append(timestamp, ed25519.Sign(c.secret, cosigned(timestamp, text))...), nil
}

func (c cosigner) Verify(text, signature []byte) bool {
	return len(signature) == 72 && ed25519.Verify(c.public, cosigned(signature[:8], text), signature[8:])
}

func monitor(l tiledLog, first int64, witnessKeys []string) {
	verifiers := l.verifiers()
	for _, key := range witnessKeys {
		encoded := must(base64.StdEncoding.DecodeString(strings.SplitN(key, "+", 3)[2]))
		verifiers = append(verifiers, cosigner{public: encoded[1:]})
	}
	checkpoint := must(note.Open(l.get("checkpoint"), note.VerifierList(verifiers...)))
	if len(checkpoint.Sigs) != 1+len(witnessKeys) {
		log.Fatal("a signature is missing")
	}
	tree := treeOf(checkpoint)
	hashes := tlog.TileHashReader(tree, l)
	for start := first - first%256; start < tree.N; start += 256 {
		width := min(256, tree.N-start)
		bundle := must(l.ReadTiles([]tlog.Tile{{H: 8, L: -1, N: start / 256, W: int(width)}}))[0]
		var indexes []int64
		for at := range width {
			indexes = append(indexes, tlog.StoredHashIndex(0, start+at))
		}
		for at, hash := range must(hashes.ReadHashes(indexes)) {
			end := 2 + binary.BigEndian.Uint16(bundle)
			if tlog.RecordHash(bundle[2:end]) != hash {
				log.Fatalf("leaf %d is not in the tree", start+int64(at))
			}
			bundle = bundle[end:]
		}
	}
	fmt.Println(tree.N)
}

type witness struct {
	sync.Mutex
	cosigner
	trusted note.Verifiers
	latest  tlog.Tree
}

func (w *witness) ServeHTTP(out http.ResponseWriter, request *http.Request) {
	w.Lock()
	defer w.Unlock()
	head, signed, _ := bytes.Cut(must(io.ReadAll(request.Body)), []byte("\n\n"))
	checkpoint, err := note.Open(signed, w.trusted)
	if err != nil || request.Method+request.URL.Path != "POST/w1/add-checkpoint" {
		out.WriteHeader(http.StatusForbidden)
		return
	}
	tree, lines := treeOf(checkpoint), strings.Split(string(head), "\n")
	var proof tlog.TreeProof
	for _, line := range lines[1:] {
		proof = append(proof, must(tlog.ParseHash(line)))
	}
	switch old := w.latest; {
	case lines[0] != fmt.Sprint("old ", old.N), old.N > 0 && old.N == tree.N && old != tree:
		out.Header().Set("Content-Type", "text/x.tlog.size")
		out.WriteHeader(http.StatusConflict)
		fmt.Fprintln(out, old.N)
	case old.N == 0 && len(proof) > 0, old.N > 0 && tlog.CheckTree(proof, tree.N, tree.Hash, old.N, old.Hash) != nil:
		out.WriteHeader(http.StatusUnprocessableEntity)
	default:
		w.latest = tree
		fmt.Fprintf(out, "%s", must(note.Sign(&note.Note{Text: checkpoint.Text}, w))[len(checkpoint.Text)+1:])
	}
}

func serve(l tiledLog, port string) {
	public, secret, err := ed25519.GenerateKey(nil)
	check(err)
	w := &witness{cosigner: cosigner{public, secret}, trusted: note.VerifierList(l.verifiers()...)}
	listener := must(net.Listen("tcp", "127.0.0.1:"+port))
	go func() { check(http.Serve(listener, w)) }()
	fmt.Printf("%s+%08x+%s\n", w.Name(), w.KeyHash(), base64.StdEncoding.EncodeToString(w.encoded()))
	must(io.Copy(io.Discard, os.Stdin))
}

func fork(l tiledLog, port string, secret []byte) {
	verifiers := l.verifiers()
	tree := treeOf(must(note.Open(l.get("checkpoint"), note.VerifierList(verifiers...))))
	real := tlog.TileHashReader(tree, l)
	added, base := must(tlog.StoredHashes(tree.N, []byte("a lie"), real)), tlog.StoredHashCount(tree.N)
	forked := tlog.HashReaderFunc(func(indexes []int64) (hashes []tlog.Hash, err error) {
		for _, index := range indexes {
			if index >= base {
				hashes = append(hashes, added[index-base])
			} else {
				hashes = append(hashes, must(real.ReadHashes([]int64{index}))...)
			}
		}
		return hashes, nil
	})
	name, key := verifiers[0].Name(), base64.StdEncoding.EncodeToString(append([]byte{1}, secret...))
	signer := must(note.NewSigner(fmt.Sprintf("PRIVATE+KEY+%s+%08x+%s", name, verifiers[0].KeyHash(), key)))
	body := fmt.Sprintln("old", tree.N)
	for _, hash := range must(tlog.ProveTree(tree.N+1, tree.N, forked)) {
		body += fmt.Sprintln(hash)
	}
	text := fmt.Sprintf("%s\n%d\n%s\n", name, tree.N+1, must(tlog.TreeHash(tree.N+1, forked)))
	body += "\n" + string(must(note.Sign(&note.Note{Text: text}, signer)))
	url := "http://127.0.0.1:" + port + "/w1/add-checkpoint"
	if response := must(client.Post(url, "text/plain", strings.NewReader(body))); response.StatusCode != http.StatusOK {
		log.Fatal(response.Status)
	}
}

func main() {
	switch l := tiledLog(os.Args[2]); os.Args[1] {
	case "monitor":
		monitor(l, must(strconv.ParseInt(os.Args[3], 10, 64)), os.Args[4:])
	case "witness":
		serve(l, os.Args[3])
	case "fork":
		fork(l, os.Args[3], must(os.ReadFile(os.Args[4]))[:ed25519.SeedSize])
	default:
		log.Fatal("unknown command")
	}
}
