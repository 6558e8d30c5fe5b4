// @ts-check
import { certificatesPage } from './pages/certificates.js';
import { eventsPage } from './pages/events.js';
import { jobPage, jobsPage } from './pages/jobs.js';
import { logsPage } from './pages/logs.js';
import { nodePage, nodesPage } from './pages/nodes.js';
import { overviewPage } from './pages/overview.js';
import { projectPage } from './pages/project.js';
import { projectsPage } from './pages/projects.js';
import { servicePage } from './pages/service.js';
import { servicesPage } from './pages/services.js';
import { volumePage, volumesPage } from './pages/volumes.js';

/**
 * The navigation. `page` draws #/PATH and `item` draws #/PATH/NAME. A title's first letter is its shortcut.
 * @type {{path: string, title: string, page: (cluster: Cluster) => Child, item?: (cluster: Cluster, name: string) => Child}[]}
 */
export const SECTIONS = [
  { path: '', title: 'Overview', page: overviewPage },
  { path: 'projects', title: 'Projects', page: projectsPage, item: projectPage },
  { path: 'services', title: 'Services', page: servicesPage, item: servicePage },
  { path: 'logs', title: 'Logs', page: logsPage },
  { path: 'nodes', title: 'Nodes', page: nodesPage, item: nodePage },
  { path: 'volumes', title: 'Volumes', page: volumesPage, item: volumePage },
  { path: 'jobs', title: 'Jobs', page: jobsPage, item: jobPage },
  { path: 'certificates', title: 'Certificates', page: certificatesPage },
  { path: 'events', title: 'Events', page: eventsPage },
];
