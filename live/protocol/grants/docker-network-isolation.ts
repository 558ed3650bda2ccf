/** Docker's option for whether the containers of a bridge network reach each other. */
export const INTER_CONTAINER_OPTION = 'com.docker.network.bridge.enable_icc';

/** The network that `nbos install` and invited hosts create if the site file names it. */
export const DEFAULT_DOCKER_NETWORK = 'nbos';

export const SAFE_NETWORK_HINT = `Run "docker network create -o ${INTER_CONTAINER_OPTION}=false nbos" on each host, and use --network nbos.`;

export function unisolatedNetworkText(network: string): string {
  return `the Docker network ${network} does not keep containers apart, so users could reach each other's servers and files`;
}
