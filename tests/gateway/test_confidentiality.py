"""In a new secure cluster, nodes see only ciphertext, and a user's keys open nothing of other users."""

import io
import zipfile
import zlib
from urllib.parse import quote

import pytest
import requests
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCMSIV
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand
from initialized import initialized, marked
from support import BINARIES, MIB, create_upload, put_part, s3_client


@pytest.fixture(scope="module")
def cluster():
    with initialized(BINARIES) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def gateway(cluster):
    return cluster.add_gateway()


def succeeded(done):
    assert done.returncode == 0, done.stderr
    return done.stdout


def answered(response):
    assert response.ok, response.text
    return response


class Interfaces:
    """Each way in which a user with only a token can write and read the files of their folder."""

    def __init__(self, cluster, gateway):
        self.cluster, self.user = cluster, cluster.new_user(gateway)
        self.s3 = s3_client(gateway, cluster.access_key(self.user.token))
        self.bucket = self.user.folder[:-1]
        self.s3.create_bucket(Bucket=self.bucket)

    def of_kind(self, kind):
        return {name.removeprefix(kind): getattr(self, name) for name in dir(self) if name.startswith(kind)}

    def run(self, *arguments, **options):
        return succeeded(self.cluster.as_user(self.user, *arguments, **options))

    def write_command(self, name, content):
        (self.cluster.root / name).write_bytes(content)
        self.run("file", "put", name, f"--to={self.user.folder}")

    def write_pipe(self, name, content):
        self.run("file", "put", "-", f"--id={self.user.folder}{name}", content=content)

    def write_sdk(self, name, content):
        self.run("put", self.user.folder + name, program="sdk-user", content=content)

    def write_http(self, name, content):
        self.user.put(name, content)

    def write_s3(self, name, content):
        self.s3.put_object(Bucket=self.bucket, Key=name, Body=content)

    def write_s3_parts(self, name, content):
        upload = create_upload(self.s3, self.bucket, name)
        starts = enumerate(range(0, len(content), 5 * MIB), 1)
        parts = [put_part(self.s3, upload, number, content[start : start + 5 * MIB]) for number, start in starts]
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    def write_s3_form(self, name, content):
        form = self.s3.generate_presigned_post(self.bucket, name)
        answered(requests.post(form["url"], data=form["fields"], files={"file": content}))

    def write_file_manager(self, name, content):
        self.upload(self.user.folder + name, content, {}, {"Authorization": f"Bearer {self.user.token}"})

    def write_upload_link(self, name, content):
        answered(requests.put(self.user.url + self.user.share(name, method="PUT")["path"], content))

    def write_drop_link(self, name, content):
        link = self.user.share("", method="DROP", max_size=len(content))
        self.upload(name, content, {"link": link["page"].split("#")[1]}, {})

    def upload(self, file_id, content, query, headers):
        url = f"{self.user.url}/api/uploads"
        described = {"id": file_id, "size": len(content)}
        begun = answered(requests.post(url, params=query, headers=headers, json=described)).json()
        query, size = {**query, "upload": begun["upload"]}, begun["part_size"]
        for number, start in enumerate(range(0, len(content), size), 1):
            part = content[start : start + size]
            answered(
                requests.put(url, part, params={**query, "part": number, "crc32": zlib.crc32(part)}, headers=headers)
            )
        answered(requests.post(f"{url}/finish", params=query, headers=headers, json={}))

    def read_command(self, name):
        return self.run("file", "get", self.user.folder + name, "--to=-")

    def read_sdk(self, name):
        return self.run("get", self.user.folder + name, program="sdk-user")

    def read_http(self, name):
        return answered(self.user.file("GET", name)).content

    def read_ranges(self, name):
        halves = (self.user.file("GET", name, headers={"Range": f"bytes={part}"}) for part in ("0-99", "100-"))
        return b"".join(answered(half).content for half in halves)

    def read_s3(self, name):
        return self.s3.get_object(Bucket=self.bucket, Key=name)["Body"].read()

    def read_link(self, name):
        return answered(requests.get(self.user.url + self.user.share(name)["path"])).content


@pytest.mark.parametrize("size", [3_000, 6 * MIB])
def test_every_interface_reads_what_each_has_written_and_no_server_has_the_content(cluster, gateway, size):
    interfaces = Interfaces(cluster, gateway)
    user = interfaces.user
    marks, contents = [], {}
    for name, write in interfaces.of_kind("write_").items():
        mark, contents[name] = marked(size)
        marks.append(mark)
        write(name, contents[name])
    for name, content in contents.items():
        for reader, read in interfaces.of_kind("read_").items():
            assert read(name) == content, f"{reader} cannot read what {name} has written"
    archive = zipfile.ZipFile(io.BytesIO(answered(requests.get(user.url + user.share("")["path"])).content))
    files = (entry for entry in archive.infolist() if not entry.is_dir())
    assert {entry.filename.rsplit("/")[-1]: archive.read(entry) for entry in files} == contents

    cluster.command("backup", "create")
    assert sum(path.stat().st_size for path in cluster.chunk_files()) >= 2 * size * len(contents)
    secret = keys_of(cluster, user.token, [user.folder + "command"], [""]).pop().split("_")[2]
    assert cluster.files_with(*marks, secret.encode(), bytes.fromhex(secret)) == []
    # The search would have found them.
    assert cluster.files_with(f"{user.folder}command".encode())
    assert "plain_content" not in cluster.problems()


def keys_of(cluster, token, file_ids, key_ids):
    """Returns the keys that the coordinator gives out for any of these files with any of these key ids."""
    files = [{"file_id": file_id, "key_id": key_id} for file_id in file_ids for key_id in key_ids]
    keys = set()
    for start in range(0, len(files), 1000):
        response = cluster.call(token, "POST", "file-keys", json={"files": files[start : start + 1000]})
        results = response.json()["results"] if response.ok else []
        keys |= {result["key"] for result in results if result.get("key")}
    return keys


def opened_by(keys, cluster):
    """Returns the content of all chunks on the nodes that one of the keys decrypts. Each chunk must be one frame."""
    contents = set()
    for key in keys:
        cipher = AESGCMSIV(HKDFExpand(SHA256(), 32, b"zephyrfs enc1 cipher").derive(bytes.fromhex(key.split("_")[2])))
        for path in cluster.chunk_files():
            if path.stat().st_size < MIB:
                frame = path.read_bytes()
                try:
                    contents.add(cipher.decrypt(bytes(12), frame[16:] + frame[:16], None))
                except InvalidTag:
                    continue
    return contents


def test_no_key_that_a_user_can_obtain_opens_a_chunk_of_another_user(cluster, gateway):
    ana = cluster.new_user(gateway, "both/", "reused/", "anna")
    ben = cluster.new_user(gateway, "both/", "drafts/", "papers/", "annabel")
    operator = cluster.token("operator")
    keys, secrets = set(), set()

    def collect():
        """Asks with every id and every key id in the cluster, as if Ana could guess them."""
        listed = cluster.call(operator, "GET", "files?limit=1000").json()["items"]
        listed += [item["file"] for item in cluster.call(operator, "GET", "deleted-files?limit=1000").json()["items"]]
        file_ids = {file["file_id"] for file in listed} | {"enc1-", "reused/x", "anna", f"{ana.folder}../{ben.folder}x"}
        key_ids = {file["file_hash"].split("-")[1] for file in listed if file["file_hash"].startswith("enc1-")}
        keys.update(keys_of(cluster, ana.token, file_ids, {"", *key_ids}))

    def put(user, file_id, is_secret=False):
        _, content = marked(2_000)
        answered(user.call("PUT", "/files/" + quote(file_id, safe=""), data=content))
        if is_secret:
            secrets.add(content)
        collect()
        return content

    def change(user, *arguments):
        if user:
            succeeded(cluster.as_user(user, "file", *arguments))
        else:
            cluster.command("file", *arguments)
        collect()

    own = put(ana, f"{ana.folder}own")
    put(ana, "anna")
    for file_id in (f"{ben.folder}secret", f"{ben.folder}secret", "annabel", "drafts/secret"):
        put(ben, file_id, is_secret=True)

    # Ben and the operator give files to Ana in each way, and take some of hers.
    given = {name: put(ben, ben.folder + name) for name in ("moved", "copied", "managed", "s3", "handed", "linked")}
    change(ben, "move", f"{ben.folder}moved", "both/moved")
    change(ben, "copy", f"{ben.folder}copied", "both/copied")
    answered(ben.call("POST", "/api/move", json={"id": f"{ben.folder}managed", "to": "both/managed"}))
    s3 = s3_client(gateway, cluster.access_key(ben.token))
    s3.copy_object(Bucket="both", Key="s3", CopySource=f"{ben.folder}s3")
    change(None, "move", f"{ben.folder}handed", f"{ana.folder}handed")
    put(ana, f"{ana.folder}taken")
    change(None, "move", f"{ana.folder}taken", f"{ben.folder}taken")
    put(ben, f"{ben.folder}taken", is_secret=True)

    # A subfolder that becomes a top-level folder brings no key along, and a reused name has a new one.
    put(ben, f"{ben.folder}sub/file")
    change(None, "move", "-r", f"{ben.folder}sub", "reused")
    change(ben, "move", "-r", "drafts", "papers")
    put(ben, "papers/later", is_secret=True)
    newcomer = cluster.new_user(gateway, "drafts/")
    put(newcomer, "drafts/new")
    key_id = cluster.command("file", "show", "papers/secret")["file_info"]["file_hash"].split("-")[1]
    keys |= keys_of(cluster, newcomer.token, ["drafts/secret", "drafts/new", "papers/secret"], ["", key_id])

    # Links and public folders give content, but no key. Ana cannot take keys by renaming either.
    link = ben.share("linked")
    assert requests.get(ben.url + link["path"]).content == given["linked"]
    keys |= keys_of(cluster, link["page"].split("#")[1], [f"{ben.folder}linked"], [""])
    public = put(ben, f"{ben.folder}public/file")
    cluster.command("policy", "set", f"{ben.folder}public/", "--public=on", "--yes")
    assert requests.get(f"{gateway.http}/files/{ben.folder}public/file").content == public
    for source in (ben.folder[:-1], "papers"):
        assert cluster.call(ana.token, "POST", "key-renames", json={"from": source, "to": "anna"}).status_code == 403
    put(ben, f"{ben.folder}last", is_secret=True)

    opened = opened_by(keys, cluster)
    assert {own, *(given[name] for name in ("moved", "copied", "managed", "s3", "handed"))} <= opened
    assert not opened & {*secrets, given["linked"], public}
    bens_keys = keys_of(cluster, ben.token, [f"{ben.folder}x", "annabel", "papers/x"], [""])
    assert secrets <= opened_by(bens_keys, cluster)
