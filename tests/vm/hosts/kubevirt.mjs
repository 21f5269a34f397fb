// Prints the objects of these files as typed constants. TypeScript then refuses unknown fields, missing
// fields, and values of the wrong type or outside an enumeration.
import { readFileSync } from "node:fs";

const api = (group, name) => `import("@kubevirt-ui-ext/kubevirt-api/${group}").${name}`;
const metadata = api("kubernetes", "IoK8sApimachineryPkgApisMetaV1ObjectMeta");
const types = {
  "v1/ConfigMap": api("kubernetes", "IoK8sApiCoreV1ConfigMap"),
  "v1/Secret": api("kubernetes", "IoK8sApiCoreV1Secret"),
  "cdi.kubevirt.io/v1beta1/DataVolume": api("containerized-data-importer", "V1beta1DataVolume"),
  "kubevirt.io/v1/VirtualMachine": api("kubevirt", "V1VirtualMachine"),
  // The package lacks this one, whose specification is a single string.
  "k8s.cni.cncf.io/v1/NetworkAttachmentDefinition":
    `{ apiVersion: string, kind: string, metadata: ${metadata}, spec: { config: string } }`,
};

const objects = process.argv.slice(2).flatMap((file) => JSON.parse(readFileSync(file)).items);
for (const [number, object] of objects.entries()) {
  const type = types[`${object.apiVersion}/${object.kind}`] ?? "never";
  console.log(`export const object${number}: ${type} = ${JSON.stringify(object, null, 1)};`);
}
