// Uses a bucket with the JavaScript SDK and its defaults. The endpoint and the key come from the environment.

const assert = require("node:assert/strict");
const s3 = require("@aws-sdk/client-s3");
const { createPresignedPost } = require("@aws-sdk/s3-presigned-post");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

async function main(Bucket) {
  const client = new s3.S3({ region: "us-east-1" });
  const list = async (Prefix) => (await client.listObjectsV2({ Bucket, Prefix })).Contents.map((item) => item.Key);
  const copy = (from, Key) => client.copyObject({ Bucket, Key, CopySource: encodeURIComponent(`${Bucket}/${from}`) });
  const download = async (Key) => {
    const response = await fetch(await getSignedUrl(client, new s3.GetObjectCommand({ Bucket, Key })));
    return response.text();
  };

  await client.putObject({ Bucket, Key: "a b+c", Body: "text" });
  await copy("a b+c", "source/moved");
  await client.deleteObject({ Bucket, Key: "a b+c" });

  const link = await getSignedUrl(client, new s3.PutObjectCommand({ Bucket, Key: "source/linked" }));
  assert.equal((await fetch(link, { method: "PUT", body: "linked" })).status, 200);

  const { url, fields } = await createPresignedPost(client, { Bucket, Key: "source/form" });
  const body = new FormData();
  for (const [name, value] of Object.entries(fields)) {
    body.append(name, value);
  }
  body.append("file", new Blob(["form"]));
  assert.equal((await fetch(url, { method: "POST", body })).status, 204);

  for (const key of await list("source/")) {
    await copy(key, key.replace("source/", "mirror/"));
  }
  assert.deepEqual(await Promise.all((await list("mirror/")).map(download)), ["form", "linked", "text"]);
  assert.equal((await list("")).length, 6);
}

main(process.argv[2]);
