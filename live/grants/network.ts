/** Docker's option for whether the containers of a bridge network reach each other. */
export const ICC_OPTION = 'com.docker.network.bridge.enable_icc';

/** The network that `nbos install` and invited hosts create if the site file names it. */
export const OWN_NETWORK = 'nbos';

export const SAFE_NETWORK_HINT = `Run "docker network create -o ${ICC_OPTION}=false nbos" on each host, and use --network nbos.`;

export function openNetworkText(network: string): string {
  return `the Docker network ${network} does not keep containers apart, so users could reach each other's servers and files`;
}
