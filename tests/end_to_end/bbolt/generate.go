// Writes the bbolt files in this directory with the real library, each with a JSON file of the values that the library reads.
// On Debian, install golang-go and golang-github-coreos-bbolt-dev, and run here:
//
//	GO111MODULE=off GOPATH=/usr/share/gocode go run generate.go
package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	bolt "go.etcd.io/bbolt"
)

type object = map[string]any

var buckets = []string{"chunks", "files", "nodes"}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func put(tx *bolt.Tx, bucket, key string, value object) {
	check(must(tx.CreateBucketIfNotExists([]byte(bucket))).Put([]byte(key), must(json.Marshal(value))))
}

// Registers a file of node-0, whose chunks the server has assigned to two other nodes.
func addFile(db *bolt.DB, number, count int) {
	check(db.Update(func(tx *bolt.Tx) error {
		id := fmt.Sprintf("file-%d", number)
		var chunks []object
		for index := 0; index < count; index++ {
			chunk := fmt.Sprintf("chunk-%d-%d", number, index)
			chunks = append(chunks, object{"chunk_id": chunk, "hash": chunk, "size": 100, "index": index,
				"stored_at_nodes": []string{"node-1", "node-2"}})
			put(tx, "chunks", chunk, chunks[index])
		}
		put(tx, "files", id, object{"file_id": id, "file_name": "été " + id, "file_size": 100 * count, "file_hash": id,
			"chunks": chunks, "owner_node_id": "node-0", "created_at": 1700000000})
		return nil
	}))
}

// Creates an inline bucket (nodes), branch pages, overflow pages (file-0), free pages and an unrelated bucket.
func create(path string, pageSize int) *bolt.DB {
	db := must(bolt.Open(path, 0o600, &bolt.Options{PageSize: pageSize}))
	check(db.Update(func(tx *bolt.Tx) error {
		for number := 0; number < 3; number++ {
			id := fmt.Sprintf("node-%d", number)
			put(tx, "nodes", id, object{"node_id": id, "addresses": []string{id + ".invalid:4001"},
				"storage_capacity": 1 << 30, "capabilities": nil, "status": "active"})
		}
		put(tx, "other", "key", object{})
		return nil
	}))
	addFile(db, 0, 300)
	for number := 1; number <= 100; number++ {
		addFile(db, number, 1)
	}
	check(db.Update(func(tx *bolt.Tx) error { return tx.Bucket([]byte("files")).Delete([]byte("file-100")) }))
	return db
}

func compress(name string, content []byte) {
	var packed bytes.Buffer
	writer := must(gzip.NewWriterLevel(&packed, gzip.BestCompression))
	must(writer.Write(content))
	check(writer.Close())
	check(os.WriteFile(name+".gz", packed.Bytes(), 0o644))
}

func save(name, path string) {
	compress(name+".db", must(os.ReadFile(path)))
	db, values := must(bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})), map[string]string{}
	for _, bucket := range buckets {
		check(db.View(func(tx *bolt.Tx) error {
			stats := tx.Bucket([]byte(bucket)).Stats()
			fmt.Printf("%s %s: %d branch and %d overflow pages\n", name, bucket, stats.BranchPageN, stats.LeafOverflowN)
			return tx.Bucket([]byte(bucket)).ForEach(func(key, value []byte) error {
				values[bucket+"/"+string(key)] = string(value)
				return nil
			})
		}))
	}
	check(db.Close())
	compress(name+".json", must(json.Marshal(values)))
}

func main() {
	if len(os.Args) > 1 {
		db := create(os.Args[1], 4096)
		for number := 101; ; number++ {
			addFile(db, number, 3)
			fmt.Println(number)
		}
	}
	directory := must(os.MkdirTemp("", "bbolt"))
	defer os.RemoveAll(directory)
	for name, pageSize := range map[string]int{"closed": 4096, "large-pages": 16384} {
		check(create(filepath.Join(directory, name), pageSize).Close())
		save(name, filepath.Join(directory, name))
	}

	path := filepath.Join(directory, "killed")
	writer := exec.Command(os.Args[0], path)
	commits := bufio.NewScanner(must(writer.StdoutPipe()))
	check(writer.Start())
	for commits.Scan() && commits.Text() != "110" {
	}
	check(writer.Process.Kill())
	fmt.Println("writer:", writer.Wait())
	save("killed", path)

	// A power cut within the write of a commit's page leaves its first part new, and the rest old.
	before := must(os.ReadFile(path))
	db := must(bolt.Open(path, 0o600, nil))
	addFile(db, 9999, 3)
	check(db.Close())
	torn := must(os.ReadFile(path))
	for _, page := range []int{0, 4096} {
		copy(torn[page+64:page+4096], before[page+64:])
	}
	check(os.WriteFile(path, torn, 0o600))
	save("torn", path)
}
